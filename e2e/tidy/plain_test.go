package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"
)

const commentColumns = 100

// longComments returns the lines that hold only a comment and are too long. A tab is one column.
func longComments(s *source) (found []string) {
	for _, f := range s.texts {
		if !strings.HasSuffix(f.name, ".go") || strings.HasSuffix(f.name, "_test.go") {
			continue
		}
		for i, line := range strings.Split(string(f.text), "\n") {
			if strings.HasPrefix(strings.TrimSpace(line), "// ") && utf8.RuneCountInString(line) > commentColumns {
				found = append(found, fmt.Sprintf("%s:%d: wrap the comment at %d columns", f.name, i+1, commentColumns))
			}
		}
	}
	return found
}

// unrelatedIfs returns each if whose first statement sets nothing that its condition reads.
func unrelatedIfs(s *source) (found []string) {
	for _, f := range s.files {
		for n := range ast.Preorder(f.syntax) {
			if stmt, ok := n.(*ast.IfStmt); ok && !f.isTest && stmt.Init != nil && !feedsCondition(stmt) {
				found = append(found, fmt.Sprintf("%s: move the statement before the if", s.fset.Position(stmt.Pos())))
			}
		}
	}
	return found
}

func feedsCondition(stmt *ast.IfStmt) bool {
	var targets []ast.Expr
	switch init := stmt.Init.(type) {
	case *ast.AssignStmt:
		if init.Tok == token.DEFINE {
			return true
		}
		targets = init.Lhs
	case *ast.IncDecStmt:
		targets = []ast.Expr{init.X}
	}
	read := map[string]bool{}
	for n := range ast.Preorder(stmt.Cond) {
		if name, ok := n.(*ast.Ident); ok {
			read[name.Name] = true
		}
	}
	for _, target := range targets {
		if read[lastName(target)] {
			return true
		}
	}
	return false
}

// lastName returns c for a.b.c and for *a.c[i].
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.IndexExpr:
		return lastName(e.X)
	case *ast.StarExpr:
		return lastName(e.X)
	}
	return ""
}

func TestCommentsFitTheirColumns(t *testing.T)   { checkTree(t, longComments) }
func TestAnIfBeginsWithWhatItReads(t *testing.T) { checkTree(t, unrelatedIfs) }

func TestHardTextIsFound(t *testing.T) {
	code := "package a\n// " + strings.Repeat("x", commentColumns) + `
// short
func f() {
	if end(); err != nil {}
	if a.b = 1; a.c > 0 {}
	if a.b = 1; a.b > 0 {}
	if n++; n > 0 {}
	if err := end(); err != nil {}
}`
	s, err := readSource(fstest.MapFS{"a/a.go": {Data: []byte(code)}})
	must(t, err)
	if long, ifs := longComments(s), unrelatedIfs(s); len(long) != 1 || len(ifs) != 2 {
		t.Errorf("found the comments %q and the ifs %q", long, ifs)
	}
}
