// Command messages lists the product's error and log messages with their positions, for review.
// Run it in the repository's root:
//
//	go run ./e2e/messages [-all] [dir]
//
// It reads only syntax, so it recognizes error types and constructors by name. It can list a text
// that is not a message, and misses one that reaches its error through a function's result or a
// table. With -all it lists every text of several words, including help and command output.
package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

func main() {
	all := flag.Bool("all", false, "list every text of several words")
	flag.Parse()
	if flag.NArg() > 1 {
		fmt.Fprintln(os.Stderr, "usage: messages [-all] [dir]")
		os.Exit(2)
	}
	if err := list(os.Stdout, os.DirFS("."), path.Clean(flag.Arg(0)), *all); err != nil {
		fmt.Fprintln(os.Stderr, "cannot list the messages:", err)
		os.Exit(1)
	}
}

// list prints the messages in dir and its subdirectories. It parses all of root, because other
// packages declare some of the constructors that dir uses.
func list(w io.Writer, root fs.FS, dir string, all bool) error {
	if _, err := fs.Stat(root, dir); err != nil {
		return err
	}
	positions := token.NewFileSet()
	files, err := parseProduct(root, positions)
	if err != nil {
		return err
	}
	f := newFinder(files)
	for _, file := range files {
		if dir != "." && !strings.HasPrefix(positions.File(file.Pos()).Name()+"/", dir+"/") {
			continue
		}
		for _, e := range f.messages(file, all) {
			at := positions.Position(e.Pos())
			fmt.Fprintf(w, "%s:%d: %q\n", at.Filename, at.Line, render(e))
		}
	}
	return nil
}

// notProduct names the directories whose code users do not run.
var notProduct = []string{".git", "bin", "e2e", "examples", "scripts", "testdata"}

func parseProduct(root fs.FS, positions *token.FileSet) (files []*ast.File, err error) {
	err = fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (slices.Contains(notProduct, entry.Name()) || strings.HasSuffix(name, "test")):
			return fs.SkipDir
		case entry.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	})
	return files, err
}
