package topic

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

func TestSourceFollowsWhoChangedTheSetting(t *testing.T) {
	t.Parallel()
	const retention, route = ConfigRetentionMillis, ConfigRouteExchange
	plain, policy := Spec{AckPolicy: Retain}, map[string]string{retention: "9"}
	paired := Spec{AckPolicy: Retain, Config: map[string]string{route: "a", retention: "9"}}
	// Each step has an author, a value or - for a reset, and the result. A star marks it as explicit.
	for _, c := range []struct {
		spec           Spec
		setting, steps string
	}{
		{plain, retention, "command 9 9*, kafka 1 1*, kafka - -, command 2 2*, replace - -"},
		{plain, route, "command a a, replace - a, kafka b b*, kafka c c*, kafka - a, kafka - -"},
		{plain, route, "command a a, kafka a a*, command a a*, kafka - -, kafka a a*, command b b"},
		{Spec{Config: policy}, retention, "replace - 9, kafka 9 9*, kafka 1 1*, replace - 9, replace - 9, kafka - 9"},
		{Spec{Config: policy}, retention, "kafka - -"},
		{plain, retention, "command 9 9*, old-import - 9, replace - 9, kafka 1 1*, kafka - 9, kafka - 9"},
		{Spec{Imposed: &Imposed{Defaults: policy}}, retention, "replace - 9, kafka 1 1*, kafka - 9, kafka - 9"},
		{plain, retention, "import 9 9, replace - 9, kafka 1 1*, kafka - 9, kafka - 9, kafka 9 9*, replace - 9"},
		{plain, retention, "import 9 9, import 8 8, command 1 1*, command - 8, command - 8"},
		{paired, retention, "replace - 9, kafka 1 1*, replace - 9"},
		{paired, retention, "unpair - 9, replace - 9, kafka 1 1*, replace - 9"},
		{paired, retention, "unpair - 9, kafka - -"},
		{paired, retention, "kafka 1 1*, unpair - 1*"},
		{Spec{AckPolicy: Retain, Arguments: make([]byte, 4), Config: policy}, retention, "replace - 9, kafka - -1, kafka - -1"},
		{plain, retention, "kafka 1 1*, adopt 1 1*"},
		{plain, retention, "kafka 1 1*, adopt 2 2"},
		{plain, retention, "kafka 9 9*, stream 1 9*, kafka 9 9*, replace - 1, replace - 1"},
		{plain, retention, "kafka 9 9*, stream -1 9*, replace - -1"},
		{plain, retention, "command 9 9*, stream 1 9, replace - 9"},
		{plain, retention, "import 9 9, stream -1 -1"},
		{plain, retention, "import 9 9, kafka 8 8*, stream 1 8*, replace - 1"},
	} {
		topics, ctx := openCatalog(openStore(t), time.Now), t.Context()
		c.spec.Name, c.spec.Partitions, c.spec.ReplicationFactor = "t", 1, 2
		tp, err := topics.Create(ctx, c.spec)
		if err != nil {
			t.Fatal(err)
		}
		for i, step := range strings.Split(c.steps, ", ") {
			words := strings.Fields(step)
			changes, config := []Change{{Set, c.setting, words[1]}}, map[string]string{c.setting: words[1]}
			if words[1] == "-" {
				changes[0].Op = Reset
			}
			switch words[0] {
			case "command":
				err = topics.Alter(ctx, tp, changes)
			case "kafka":
				err = topics.AlterByKafka(ctx, tp, changes)
			case "replace":
				err = topics.AlterByKafka(ctx, tp, tp.Replacing(nil))
			case "unpair":
				err = topics.Alter(ctx, tp, []Change{{Op: Reset, Name: route}})
			case "import":
				err = cmp.Or(topics.NoteImport(ctx, tp, 2, nil, config), topics.Alter(ctx, tp, changes))
			case "old-import":
				err = topics.BeginImport(ctx, tp, "source")
			case "adopt":
				_, err = topics.Adopt(ctx, tp, Spec{Name: "t", Config: config})
			case "stream":
				_, err = topics.Adopt(ctx, tp, Spec{Name: "t", AckPolicy: Retain, Arguments: make([]byte, 4), Config: config})
			}
			tp, _ = topics.Current(tp)
			got := cmp.Or(tp.Config[c.setting], "-")
			if tp.IsExplicit(c.setting) {
				got += "*"
			}
			if err != nil || got != words[2] || tp.ReplicationFactor() != 2 {
				t.Errorf("step %d of %q: %s, factor %d, %v", i, c.steps, got, tp.ReplicationFactor(), err)
			}
		}
	}
}

// Release 0.8.0 takes an unknown name for a setting, and uses the last value of a repeated mark.
func TestOlderReleasesIgnoreNotes(t *testing.T) {
	t.Parallel()
	for _, implicit := range []Implicit{Explicit, ImplicitKafka} {
		tp := Spec{ReplicationFactor: 3, SetByKafka: []string{ConfigRouteKey}}.Preview()
		tp.Implicit = implicit
		r, read := valueReader{b: tp.encode(1)[18:]}, Explicit
		_, _, _, _ = r.varint(), r.uvarint(), r.text(), r.text()
		for range r.uvarint() {
			if name := r.text(); name != ".implicit" {
				t.Errorf("the value has the entry %q", name)
			}
			read = parseImplicit(r.text())
		}
		if read != implicit || r.err != nil || len(r.b) > 0 {
			t.Errorf("%q is read as %q, with %d bytes left: %v", implicit, read, len(r.b), r.err)
		}
	}
}
