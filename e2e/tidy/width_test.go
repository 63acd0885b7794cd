package tidy

import (
	"fmt"
	"go/ast"
	"testing"
	"testing/fstest"
)

// width is the size of a struct type.
type width struct {
	dir, name       string
	fields, methods int
}

// widestTypes are too large to understand at once, so their numbers may only fall. Give a new
// mechanism a type of its own. Turning a method into a function does not make a type smaller.
var widestTypes = []width{
	{"logstore", "Store", 50, 235},
	{"viewlayer/queue", "Queue", 30, 309},
	{"viewlayer/queue", "View", 51, 263},
	{"viewlayer/session", "Session", 65, 191},
}

func measureWidth(s *source, dir, name string) width {
	w := width{dir: dir, name: name}
	for _, f := range s.files {
		if f.dir != dir || f.isTest {
			continue
		}
		for n := range ast.Preorder(f.syntax) {
			switch n := n.(type) {
			case *ast.TypeSpec:
				if fields, ok := n.Type.(*ast.StructType); ok && n.Name.Name == name {
					w.fields = fields.Fields.NumFields()
				}
			case *ast.FuncDecl:
				if n.Recv != nil && receiverName(n) == name {
					w.methods++
				}
			}
		}
	}
	return w
}

func receiverName(method *ast.FuncDecl) string {
	for n := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// changedWidths reports each type that has grown, and each whose recorded width must be lowered.
func changedWidths(s *source, recorded []width) (found []string) {
	for _, want := range recorded {
		got, advice := measureWidth(s, want.dir, want.name), "lower its numbers in widestTypes"
		if got.fields > want.fields || got.methods > want.methods {
			advice = "it must not grow"
		}
		if got != want {
			found = append(found, fmt.Sprintf("%s.%s has %d fields and %d methods, not %d and %d: %s",
				got.dir, got.name, got.fields, got.methods, want.fields, want.methods, advice))
		}
	}
	return found
}

func TestWideTypesDoNotGrow(t *testing.T) {
	checkTree(t, func(s *source) []string { return changedWidths(s, widestTypes) })
}

func TestAChangedWidthIsFound(t *testing.T) {
	s, err := readSource(fstest.MapFS{
		"a/a.go":      {Data: []byte("package a\ntype T struct{ x, y int; error }\nfunc (T) f() {}\nfunc (*T) g() {}\nfunc h(T) {}")},
		"a/a_test.go": {Data: []byte("package a\nfunc (T) i() {}")},
	})
	must(t, err)
	if found := changedWidths(s, []width{{"a", "T", 3, 2}}); len(found) > 0 {
		t.Errorf("an unchanged type is reported: %q", found)
	}
	if found := changedWidths(s, []width{{"a", "T", 2, 2}, {"a", "T", 3, 1}, {"a", "T", 3, 3}}); len(found) != 3 {
		t.Errorf("want a new field, a new method and a removed method, got %q", found)
	}
}
