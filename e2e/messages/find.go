package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
)

var (
	// reporter matches the names of functions that log or record an error without returning it.
	reporter = regexp.MustCompile(`^(?i:debug|info|notice|warn|error|fatal|log|fail|refuse|complain|wrong|misused|panic)f?($|[A-Z])`)
	// textName matches the names of parameters that carry a message.
	textName = regexp.MustCompile(`^(format|text|msg|message|reason|why|what|summary)$`)
	// words tells a message from a key, a name or a pure format such as "%s: %w".
	words = regexp.MustCompile(`(^|[^%])\pL{2}.* | .*[^%]\pL{2}`)
)

// A finder recognizes the places where a text becomes an error or a log message.
type finder struct {
	errorTypes   map[string]bool // types with an Error method
	constructors map[string]bool // functions that take a text and return only an error
	mentioned    map[string]bool // "package.name" of each identifier used in a message
}

func newFinder(files []*ast.File) *finder {
	f := &finder{map[string]bool{"error": true}, map[string]bool{}, map[string]bool{}}
	results := map[string][]string{} // function names by result type
	for _, file := range files {
		for _, d := range file.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Type.Results.NumFields() != 1 {
				continue
			}
			if fn.Recv != nil && fn.Name.Name == "Error" {
				f.errorTypes[nameOf(fn.Recv.List[0].Type)] = true
			}
			if slices.ContainsFunc(fn.Type.Params.List, isText) {
				result := nameOf(fn.Type.Results.List[0].Type)
				results[result] = append(results[result], fn.Name.Name)
			}
		}
	}
	for errorType := range f.errorTypes {
		for _, name := range results[errorType] {
			f.constructors[name] = true
		}
	}
	for _, file := range files {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && slices.ContainsFunc(stack, f.reports) {
				f.mentioned[file.Name.Name+"."+id.Name] = true
			}
			return true
		})
	}
	return f
}

func isText(parameter *ast.Field) bool {
	return nameOf(parameter.Type) == "string" &&
		slices.ContainsFunc(parameter.Names, func(id *ast.Ident) bool { return textName.MatchString(id.Name) })
}

// reports returns whether n builds an error or logs a message.
func (f *finder) reports(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		name := nameOf(n.Fun)
		return name == "New" || f.constructors[name] || f.errorTypes[name] || reporter.MatchString(name)
	case *ast.CompositeLit:
		return f.errorTypes[nameOf(n.Type)]
	case *ast.FuncDecl:
		return n.Name.Name == "Error"
	}
	return false
}

// messages returns the texts in file that are reported directly or through a constant or variable.
func (f *finder) messages(file *ast.File, all bool) (found []ast.Expr) {
	isMentioned := func(e ast.Expr) bool { return f.mentioned[file.Name.Name+"."+nameOf(e)] }
	definesMentioned := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			return isMentioned(n.Names[0])
		case *ast.AssignStmt:
			return slices.ContainsFunc(n.Lhs, isMentioned)
		}
		return false
	}
	ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
		e, ok := n.(ast.Expr)
		if !ok || !hasWords(e) {
			return true
		}
		if all || slices.ContainsFunc(stack, f.reports) || definesMentioned(stack[len(stack)-1]) {
			found = append(found, e)
		}
		return false
	})
	return found
}

// hasWords returns whether e is a string literal of several words, or a concatenation with one.
func hasWords(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && words.MatchString(render(e))
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (hasWords(e.X) || hasWords(e.Y))
	}
	return false
}

// render joins the operands of a concatenation, and puts those that are not literals in braces.
func render(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // the parser has validated the literal
		return text
	case *ast.BinaryExpr:
		return render(e.X) + render(e.Y)
	}
	return "{" + types.ExprString(e) + "}"
}

// nameOf returns the unqualified name of a type, function or variable, or "" if e has none.
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.StarExpr:
		return nameOf(e.X)
	case *ast.IndexExpr:
		return nameOf(e.X)
	}
	return ""
}
