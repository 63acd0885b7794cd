package tidy

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// keysPage has the table that gives each prefix of the log's keys to one package.
const keysPage = "docs/internals/log-format.md"

var (
	keysRow  = regexp.MustCompile("(?m)^\\| `([a-z/]+)` \\| (`.*`) \\|$")
	keyName  = regexp.MustCompile(`(Prefix|Key|^prefix)$`)
	keyValue = regexp.MustCompile(`^"([a-z][a-z-]*/[a-z/-]*)"$`)
)

type keyOwner struct{ dir, prefix string }

func keyOwners(s *source) (owners []keyOwner) {
	for _, page := range s.texts {
		if page.name != keysPage {
			continue
		}
		_, table, _ := strings.Cut(string(page.text), "\n## Keys\n")
		table, _, _ = strings.Cut(table, "\n## ")
		for _, row := range keysRow.FindAllStringSubmatch(table, -1) {
			for prefix := range strings.SplitSeq(row[2], ", ") {
				owners = append(owners, keyOwner{row[1], strings.Trim(prefix, "`")})
			}
		}
	}
	return owners
}

// strayKeys finds prefixes that overlap, and constants that look like keys outside their package's.
// A package shares its keys with its internal packages.
func strayKeys(s *source) (found []string) {
	owners := keyOwners(s)
	for i, a := range owners {
		for j, b := range owners {
			if i != j && strings.HasPrefix(a.prefix, b.prefix) {
				found = append(found, fmt.Sprintf("the keys %q of %s are among the keys %q of %s", a.prefix, a.dir, b.prefix, b.dir))
			}
		}
	}
	for _, f := range s.files {
		if f.isTest || belowAny(f.name, []string{"e2e", "outbox"}) {
			continue
		}
		for _, key := range keysOf(f.syntax) {
			owns := func(o keyOwner) bool {
				return (o.dir == f.dir || below(f.dir, o.dir+"/internal")) && strings.HasPrefix(key, o.prefix)
			}
			if !slices.ContainsFunc(owners, owns) {
				found = append(found, fmt.Sprintf("%s has the key %q, which %s does not give to it", f.name, key, keysPage))
			}
		}
	}
	return found
}

func keysOf(file *ast.File) (keys []string) {
	for n := range ast.Preorder(file) {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || !keyName.MatchString(spec.Names[0].Name) {
			continue
		}
		if text, ok := spec.Values[0].(*ast.BasicLit); ok && keyValue.MatchString(text.Value) {
			keys = append(keys, strings.Trim(text.Value, `"`))
		}
	}
	return keys
}

func TestEachKeyHasOneOwner(t *testing.T) { checkTree(t, strayKeys) }

func TestAStrayKeyIsFound(t *testing.T) {
	s, err := readSource(fstest.MapFS{
		keysPage: {Data: []byte("\n## Keys\n| `a` | `a/`, `b/c/` |\n| `b` | `b/` |\n")},
		"a/a.go": {Data: []byte("package a\nconst ownKey = \"a/key\"\nconst otherPrefix = \"b/\"\n")},
	})
	must(t, err)
	if found := strayKeys(s); len(found) != 2 {
		t.Errorf("want an overlap and a key of another package, got %q", found)
	}
}
