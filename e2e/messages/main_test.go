package main

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestListsMessagesWithTheirPositions(t *testing.T) {
	ignored := &fstest.MapFile{Data: []byte(`package a; var e = errors.New("only in tests")`)}
	root := fstest.MapFS{
		"a/a_test.go": ignored,
		"e2e/a.go":    ignored,
		"ab/b.go": {Data: []byte(`package ab
func Raise(text string) *Fault { return nil }
func (f *Fault) Error() string { return "a fault" }`)},
		"a/a.go": {Data: []byte(`package a
const remedy = "try again"
func f() {
	fmt.Errorf("cannot open %s: " +
		"disk full; " + remedy, name)
	logger.Warn("node offline", "node", name)
	ab.Raise("from a constructor")
	_ = &ab.Fault{Text: fmt.Sprintf("in a literal")}
	fmt.Errorf("%s: %w", name, err)
	fmt.Println("command output")
}`)},
	}
	const inA = `a/a.go:2: "try again"
a/a.go:4: "cannot open %s: disk full; {remedy}"
a/a.go:6: "node offline"
a/a.go:7: "from a constructor"
a/a.go:8: "in a literal"
`
	for _, c := range []struct {
		dir  string
		all  bool
		want string
	}{
		{"a", false, inA},
		{"a", true, inA + "a/a.go:10: \"command output\"\n"},
		{".", false, inA + "ab/b.go:3: \"a fault\"\n"},
	} {
		var got strings.Builder
		if err := list(&got, root, c.dir, c.all); err != nil || got.String() != c.want {
			t.Errorf("list(%q, %t): %v\n%swant:\n%s", c.dir, c.all, err, got.String(), c.want)
		}
	}
	if list(new(strings.Builder), root, "missing", false) == nil {
		t.Error("a missing directory was accepted")
	}
}
