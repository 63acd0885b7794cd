package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// site is a call that syncs, or that makes a condition.
type site struct {
	id   string
	dir  string // of its package
	text string // its place and its code
}

// syncs are the names of the methods that wait for the disk.
var syncs = []string{"Sync", "SyncDir", "AwaitDurable", "sync", "durable"}

// The files in the temporary folder. A file chooses the site because a simulation's child process
// inherits no environment.
const overlayFile, chosenFile, reachedFile = "overlay.json", "chosen", "reached"

// switches is added to each package. Its verbs are the package's name and the last two files.
const switches = `package %s

import ("os"; "sync/atomic"; "syscall")

var omitChosen, _ = os.ReadFile(%q)
var omitReached, _ = syscall.Open(%q, syscall.O_WRONLY|syscall.O_APPEND|syscall.O_CLOEXEC, 0)
var omitSeen [1 << 12]atomic.Bool

func omits(index int, id string) bool {
	if !omitSeen[index].Swap(true) {
		syscall.Write(omitReached, []byte(id+"\n"))
	}
	return id == string(omitChosen)
}

func omitSync(index int, id string, do func() error) error {
	if omits(index, id) {
		return nil
	}
	return do()
}
`

// conditionSwitch puts a condition that always holds in the place of another, because callers tell
// conflicts apart by their index. Its verbs are the package's name and its import of the log.
const conditionSwitch = `package %s

%s

func omitCondition(index int, id string, c logstore.Condition) logstore.Condition {
	if omits(index, id) {
		return logstore.KeyAbsent("omitted")
	}
	return c
}
`

// listed is what go list says of a package.
type listed struct {
	ImportPath, Name, Dir, Export      string
	GoFiles, TestGoFiles, XTestGoFiles []string
	DepOnly                            bool
	Module                             struct{ Path, Dir string }
}

func goCommand(ctx context.Context, args ...string) ([]byte, error) {
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, &said)
	}
	return out, nil
}

func list(ctx context.Context, args ...string) (all []listed, err error) {
	out, err := goCommand(ctx, append([]string{"list", "-json"}, args...)...)
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil && d.More(); {
		all = append(all, listed{})
		err = d.Decode(&all[len(all)-1])
	}
	return all, err
}

// rewriter gives sites their switches.
type rewriter struct {
	dir   string
	only  *regexp.Regexp
	files *token.FileSet
	sites []site
	texts map[string]string // by the path that each replaces
}

// writeOverlay returns the sites to which it has given switches.
func writeOverlay(ctx context.Context, dir string, o options, only *regexp.Regexp) ([]site, error) {
	packages, err := list(ctx, append([]string{"-export", "-deps"}, o.packages...)...)
	if err != nil {
		return nil, err
	}
	r, exports := rewriter{dir: dir, only: only, files: token.NewFileSet(), texts: map[string]string{}}, map[string]string{}
	imports := importer.ForCompiler(r.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, p := range packages { // each comes after its imports
		exports[p.ImportPath] = p.Export
		if p.DepOnly {
			continue
		}
		if err := r.addPackage(p, imports); err != nil {
			return nil, err
		}
	}
	return r.sites, r.write(o.overlay)
}

func (r *rewriter) addPackage(p listed, imports types.Importer) error {
	var parsed []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(r.files, filepath.Join(p.Dir, name), nil, 0)
		if err != nil {
			return err
		}
		parsed = append(parsed, f)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	if _, err := (&types.Config{Importer: imports}).Check(p.ImportPath, r.files, parsed, info); err != nil {
		return err
	}
	for _, f := range parsed {
		if err := r.addFile(p, f, info); err != nil {
			return err
		}
	}
	return nil
}

// addFile adds no line, so that a failure names the lines of the real file.
func (r *rewriter) addFile(p listed, f *ast.File, info *types.Info) error {
	file, log := r.files.File(f.Pos()), p.Module.Path+"/logstore"
	isCondition := func(e ast.Expr) bool { return fmt.Sprint(info.TypeOf(e)) == log+".Condition" }
	inserts := map[int]string{} // by offset
	wrap := func(call *ast.CallExpr, before, after string) bool {
		text := fmt.Sprintf("%s:%d: %s", strings.TrimPrefix(file.Name(), p.Module.Dir+"/"), file.Line(call.Pos()), types.ExprString(call))
		if !r.only.MatchString(text) {
			return false
		}
		s := site{fmt.Sprint(len(r.sites)), p.Dir, text}
		r.sites = append(r.sites, s)
		inserts[file.Offset(call.Pos())] += fmt.Sprintf(before, s.id, s.id)
		inserts[file.Offset(call.End())] += after
		return true
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ReturnStmt: // each caller of such a function is a site of its own
			return len(n.Results) != 1 || !isCondition(n.Results[0])
		case *ast.CallExpr:
			if method, is := n.Fun.(*ast.SelectorExpr); is && slices.Contains(syncs, method.Sel.Name) && fmt.Sprint(info.TypeOf(n)) == "error" {
				wrap(n, "omitSync(%s, %q, func() error { return ", " })")
			} else if isCondition(n) && wrap(n, "omitCondition(%s, %q, ", ")") {
				r.addConditionSwitch(p, log)
			}
		}
		return true
	})
	if len(inserts) == 0 {
		return nil
	}
	text, err := os.ReadFile(file.Name())
	if err != nil {
		return err
	}
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(inserts))) {
		text = slices.Insert(text, at, []byte(inserts[at])...)
	}
	r.texts[file.Name()] = string(text)
	r.texts[filepath.Join(p.Dir, "omit_switches.go")] = fmt.Sprintf(switches, p.Name, filepath.Join(r.dir, chosenFile), filepath.Join(r.dir, reachedFile))
	return nil
}

func (r *rewriter) addConditionSwitch(p listed, log string) {
	text := fmt.Sprintf(conditionSwitch, p.Name, fmt.Sprintf("import %q", log))
	if p.ImportPath == log {
		text = strings.ReplaceAll(fmt.Sprintf(conditionSwitch, p.Name, ""), "logstore.", "")
	}
	r.texts[filepath.Join(p.Dir, "omit_condition.go")] = text
}

// write stores the overlay, together with another one unless base is "".
func (r *rewriter) write(base string) error {
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	if base != "" {
		text, err := os.ReadFile(base)
		if err == nil {
			err = json.Unmarshal(text, &overlay)
		}
		if err != nil {
			return fmt.Errorf("reading the overlay: %w", err)
		}
	}
	for i, path := range slices.Sorted(maps.Keys(r.texts)) {
		overlay.Replace[path] = filepath.Join(r.dir, fmt.Sprint(i, "-", filepath.Base(path)))
		if err := os.WriteFile(overlay.Replace[path], []byte(r.texts[path]), 0o644); err != nil {
			return err
		}
	}
	text, err := json.Marshal(overlay)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.dir, overlayFile), text, 0o644)
}
