package session

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestFiltersAreCheckedAndSplit(t *testing.T) {
	for _, good := range []string{"#", "+", "/", "a/#", "+/+", "/+/", "a//b", "+/#", "$SYS/#", "$shared", "a b"} {
		for prefix, want := range map[string]string{"": "", "$share/g/": "g"} {
			f, err := parseFilter(prefix + good)
			if err != nil || f != (filter{want, good}) {
				t.Errorf("%q: got %q, %v", prefix+good, f, err)
			}
		}
	}
	for _, bad := range []string{
		"", "a#", "#/", "#/a", "##", "a+", "+a", "a/++",
		"$share/", "$share/g", "$share/g/", "$share//a", "$share/+/a", "$share/g/a#",
	} {
		if _, err := parseFilter(bad); err != ErrFilter {
			t.Errorf("%q: got %v", bad, err)
		}
	}
}

// matches is the rule of the specification, written plainly.
func matches(pattern, name string) bool {
	want, got := strings.Split(pattern, "/"), strings.Split(name, "/")
	if name[0] == '$' && (want[0] == "+" || want[0] == "#") {
		return false
	}
	for i, level := range want {
		if level == "#" {
			return true
		}
		if i == len(got) || level != "+" && level != got[i] {
			return false
		}
	}
	return len(want) == len(got)
}

// randomNames returns sorted names whose levels continue with bytes on both sides of '/'.
func randomNames(r *rand.Rand, n int, wildcards ...string) (names []string) {
	words := append(wildcards, "", "a", "a!", "ab", "b", "$")
	for len(names) < n {
		levels := make([]string, 1+r.IntN(4))
		for i := range levels {
			levels[i] = words[r.IntN(len(words))]
		}
		if f, err := parseFilter(strings.Join(levels, "/")); err == nil {
			names = append(names, f.pattern)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func keep(all []string, wanted func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !wanted(s) })
}

func TestTrieFindsTheMatchingFilters(t *testing.T) {
	r := seed.Rand(t)
	patterns := randomNames(r, 300, "+", "#")
	var filters trie[string]
	for _, p := range patterns {
		filters.node(p).value = &p
	}
	for len(patterns) > 0 {
		name := randomNames(r, 1)[0]
		var got []string
		for _, p := range filters.match(nil, []byte(name)) {
			got = append(got, *p)
		}
		slices.Sort(got)
		if want := keep(patterns, func(p string) bool { return matches(p, name) }); !slices.Equal(got, want) {
			t.Fatalf("%q matches %q, want %q", name, got, want)
		}
		i := r.IntN(len(patterns))
		filters.remove(patterns[i])
		patterns = slices.Delete(patterns, i, i+1)
	}
	if !filters.isEmpty() {
		t.Error("nodes are left")
	}
}

func seekAll(pattern string, names []string) (found []string, steps int) {
	for i := 0; i < len(names); steps++ {
		ok, next := seekMatch(pattern, names[i])
		if ok {
			found = append(found, names[i])
		}
		i, _ = slices.BinarySearch(names, next)
	}
	return found, steps
}

func TestSeekingSkipsNoMatchingTopic(t *testing.T) {
	r := seed.Rand(t)
	names := randomNames(r, 500)
	for _, p := range randomNames(r, 300, "+", "#") {
		got, _ := seekAll(p, names)
		if want := keep(names, func(name string) bool { return matches(p, name) }); !slices.Equal(got, want) {
			t.Fatalf("%q matches %q, want %q", p, got, want)
		}
	}
}

func TestSeekingSkipsBranchesThatCannotMatch(t *testing.T) {
	var names []string
	for i := range 100_000 {
		names = append(names, fmt.Sprintf("site%d/%04d/state", i/10_000, i%10_000))
	}
	if found, steps := seekAll("+/0042/#", names); len(found) != 10 || steps > 40 {
		t.Errorf("%d topics found in %d steps", len(found), steps)
	}
}

func TestStoredFiltersTellWhetherAnybodySubscribes(t *testing.T) {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	r, v := seed.Rand(t), &View{store: store, ctx: t.Context()}
	for i := range 50 {
		namespace, patterns := fmt.Sprint(i), randomNames(r, 5, "+", "#")
		var txn logstore.Txn
		for _, p := range patterns {
			txn.Do = append(txn.Do, logstore.Put(sessionID(scoped(namespace, "c")).filterKey(filter{pattern: p}), nil))
		}
		if err := v.commit(txn); err != nil {
			t.Fatal(err)
		}
		for _, name := range randomNames(r, 50) {
			got := v.isSubscribed(filterPrefix+scoped(namespace, ""), name, name[0] != '$')
			if got != slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) }) {
				t.Fatalf("%q subscribe to %q: %t", patterns, name, got)
			}
		}
	}
}
