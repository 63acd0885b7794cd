package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const module = harness.Module

// importRule lists the parts of the module that a directory's packages may import. The rule with
// the longest matching directory applies. Packages under the same rule may import each other.
type importRule struct {
	from string
	to   []string // directories, including their subdirectories; "." allows everything
}

// importRules defines the layering: imports point down this list. No protocol imports another, and
// a view imports only the views that it builds on.
var importRules = append(gatewayRules(), []importRule{
	{".", []string{"gateway/cli"}},
	{"e2e", []string{"."}},
	{"outbox", nil},   // a separate module, which must not depend on the broker
	{"examples", nil}, // examples must compile without the broker
	{"protocols", []string{"viewlayer", "logstore"}},
	{"protocols/stream", []string{"logstore/budget", "logstore/seed"}},
	{"protocols/internal", []string{"protocols/stream", "viewlayer", "logstore"}},
	{"protocols/stomp", []string{"protocols/internal/amqpconn", "protocols/stream", "viewlayer", "logstore"}},
	{"protocols/amqp", []string{"protocols/internal/amqpconn", "protocols/stream", "viewlayer", "logstore"}},
	{"protocols/amqp10", []string{"protocols/internal/amqpconn", "protocols/stream", "viewlayer", "logstore"}},
	{"protocols/kafka", []string{"protocols/stream", "viewlayer", "logstore"}},
	{"protocols/mqtt", []string{"protocols/stream", "viewlayer", "logstore"}},
	{"viewlayer", []string{"logstore"}},
	{"viewlayer/internal", []string{"logstore"}},
	{"viewlayer/message", []string{"logstore"}},
	{"viewlayer/selector", []string{"viewlayer/message"}},
	{"viewlayer/topic", []string{"viewlayer/internal", "viewlayer/message", "logstore"}},
	{"viewlayer/access", []string{"internal/extauth", "viewlayer/internal", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/policy", []string{"viewlayer/access", "viewlayer/internal", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/dedup", []string{"viewlayer/internal", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/publish", []string{"viewlayer/dedup", "viewlayer/message", "viewlayer/topic", "logstore", "viewlayer/internal/cutover", "viewlayer/internal/partition"}},
	{"viewlayer/exchange", []string{"viewlayer/access", "viewlayer/internal", "viewlayer/selector", "viewlayer/policy", "viewlayer/publish", "viewlayer/dedup", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/stream", []string{"viewlayer/internal", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/queue", []string{"internal/provisional", "viewlayer/queue/internal", "viewlayer/access", "viewlayer/policy", "viewlayer/publish", "viewlayer/internal", "viewlayer/dedup", "viewlayer/stream", "viewlayer/message", "viewlayer/topic", "viewlayer/exchange", "logstore"}},
	{"viewlayer/queue/internal/claims", []string{"viewlayer/topic", "logstore"}},
	{"viewlayer/queue/internal/onappend", []string{"viewlayer/queue/internal/claims", "logstore"}},
	{"viewlayer/queue/internal/replies", []string{"logstore"}},
	{scheduler, nil},
	{"viewlayer/epoch", []string{"viewlayer/internal", "viewlayer/topic", "logstore"}},
	{"viewlayer/schema", []string{"viewlayer/internal", "viewlayer/message", "viewlayer/topic", "logstore"}},
	{"viewlayer/quota", []string{"viewlayer/internal", "logstore"}},
	{"viewlayer/tier", []string{"logstore/bucket/pieces", "logstore/bucket/bucketretry", "internal/tick", "viewlayer/internal", "viewlayer/topic", "logstore"}},
	{"viewlayer/producer", []string{"viewlayer/internal", "logstore"}},
	{"viewlayer/transaction", []string{"viewlayer/group", "viewlayer/producer", "viewlayer/publish", "viewlayer/internal", "viewlayer/topic", "logstore"}},
	{"viewlayer/group", []string{"viewlayer/epoch", "viewlayer/producer", "viewlayer/internal", "viewlayer/message", "viewlayer/topic", "viewlayer/exchange", "logstore"}},
	{"viewlayer/session", []string{"viewlayer/epoch", "viewlayer/access", "viewlayer/publish", "viewlayer/internal", "viewlayer/message", "viewlayer/topic", "viewlayer/exchange", "logstore"}},
	{"viewlayer/delay", []string{"viewlayer/internal/overdue", "viewlayer/publish", "viewlayer/message", "viewlayer/topic", "viewlayer/exchange", "logstore"}},
	{"cluster", []string{"cluster/internal", "internal", "logstore"}},
	{"cluster/internal/natsd", nil},
	{"cluster/internal/roster", []string{"logstore"}},
	{"logstore/keywatch", []string{"logstore"}},
	{"logstore/upgrade", []string{"logstore"}},
	{"logstore/racetest", []string{"logstore"}},
	{"logstore", []string{"logstore/datadir", "internal/errtype", "logstore/direct", "logstore/bucket/bucketretry", "internal/tick", stateMachine, "logstore/bitmap", "logstore/bucket", "logstore/object", "logstore/budget", "logstore/revision", "logstore/segment", "logstore/record", "logstore/timing", "logstore/vfs", "logstore/seed"}},
	{stateMachine, []string{"logstore/bitmap", "logstore/record", "logstore/segment", "logstore/seed"}},
	{"logstore/bitmap", []string{"logstore/seed"}},
	{"logstore/logbench", []string{"internal/cputime", "logstore"}},
	{"logstore/logtest", []string{"logstore"}},
	{"logstore/segment", []string{"logstore/bitmap", "logstore/record", "logstore/vfs", "logstore/seed"}},
	{"logstore/object", []string{"logstore/bucket", "logstore/record", "logstore/seed"}},
	{"logstore/bucket", []string{"logstore/seed"}},
	{"logstore/record", []string{"logstore/budget", "logstore/seed"}},
	{"logstore/vfs", []string{"logstore/seed"}},
	{"logstore/budget", []string{"logstore/seed"}},
	{"logstore/revision", nil},
	{"logstore/timing", nil},
	{"logstore/seed", []string{"internal/cputime"}},
	{"logstore/bucket/bucketretry", []string{"logstore/bucket"}},
	{"logstore/bucket/pieces", []string{"logstore/bucket"}},
	{"logstore/datadir", nil},
	{"logstore/direct", nil},
	{"internal", nil},
}...)

// gatewayOrder lists the gateway's folders. Each may import only those after it.
var gatewayOrder = []string{
	"cli", "importer", "server", "management", "metrics", "links", "migration", "tiering", "auth", "web", "transport", "config", "problem",
}

func gatewayRules() []importRule {
	var rules []importRule
	to := []string{"protocols", "viewlayer", "cluster", "logstore", "internal"}
	for _, name := range slices.Backward(gatewayOrder) {
		rules = append(rules, importRule{"gateway/" + name, slices.Clone(to)})
		to = append(to, "gateway/"+name)
	}
	return rules
}

// forViews are small packages that every view and every protocol may import.
var forViews = []string{
	"viewlayer/audit", "viewlayer/eventtopic", "viewlayer/feed", "viewlayer/sharefail", "viewlayer/vhostquota",
	"internal/errtype", "internal/loglimit", "internal/turnstile",
}

// testImports lists the additional imports allowed in a directory's tests.
var testImports = map[string][]string{
	"viewlayer/queue":   {"viewlayer/delay", "viewlayer/group"}, // for the model test and for cutovers
	"viewlayer/topic":   {"viewlayer/queue"},                    // to check its optional methods
	"viewlayer/group":   {"viewlayer/queue"},                    // to check its optional methods
	"viewlayer/session": {"viewlayer/dedup"},                    // publish.Gate refers to dedup.Check
	"protocols/amqp":    loginsForTests,
	"protocols/amqp10":  loginsForTests,
	"protocols/kafka":   loginsForTests,
	"protocols/mqtt":    loginsForTests,
	"protocols/stomp":   loginsForTests,
}

var loginsForTests = []string{"gateway/auth", "gateway/config"}

// outsideRules restricts some external packages to certain directories.
var outsideRules = []struct {
	pkg string
	in  []string
}{
	{"net/http", []string{"gateway", "e2e", "outbox"}},
	{"github.com/minio/minio-go", []string{"gateway/tiering/s3", "e2e"}},
	{"github.com/go-ldap", []string{"gateway/auth/authbackend", "e2e"}},
	{"github.com/nats-io", []string{"cluster", "e2e"}},
}

// forTests depends on package testing, so only tests may import it.
const forTests = module + "/logstore/seed"

// stateMachine is the package that must behave identically on every node. The check fails if the
// package is missing, so that a rename cannot silently disable the rule.
const stateMachine = "logstore/internal/machine"

// scheduler makes dispatch decisions. It must be pure too, but may use durations.
const scheduler = "viewlayer/queue/internal/schedule"

// impure lists packages that, with their subpackages, have side effects or are nondeterministic.
// Views may import time for durations, but must not call clockFuncs.
var (
	impure = []string{
		"context", "crypto/rand", "io/fs", "log", "math/rand", "net", "os", "plugin", "runtime", "sync", "syscall", "testing", "time", "unsafe",
		module + "/logstore/vfs",
	}
	impureInViews = []string{"crypto/rand", "io/fs", "log", "math/rand", "net", "os", "plugin", "syscall", module + "/logstore/vfs"}
	clockFuncs    = []string{"After", "AfterFunc", "NewTicker", "NewTimer", "Now", "Since", "Sleep", "Tick", "Until"}
)

// vague lists words that are too generic to appear in a file or package name.
var vague = []string{"util", "utils", "common", "helper", "helpers", "impl", "manager", "misc", "shared"}

// linesMax is the size limit for source files that are not generated. Consider splitting a file
// well before it gets this long.
const linesMax = 800

// foreign matches forbidden text: machine-specific paths, notes about unfinished work, and skipped
// tests. The patterns are written so that they do not match this file.
var foreign = []struct {
	*regexp.Regexp
	part string // a substring of every match, used as a fast prefilter
}{
	{regexp.MustCompile(`/[w]ork/`), "ork/"},
	{regexp.MustCompile(`/[f]arm\b`), "arm"},
	{regexp.MustCompile(`\b[T]ODO\b`), "ODO"},
	{regexp.MustCompile(`\b[F]IXME\b`), "IXME"},
	{skipped, "kip"},
}

// skipped matches a call that skips a test. Only seed.Soak may make one.
var skipped = regexp.MustCompile(`\b[tbf]\.[S]kip(f|Now)?\(`)

// source is the parsed project tree.
type source struct {
	fset  *token.FileSet
	files []goFile
	texts []textFile
	paths map[string]bool // all files and folders
}

type goFile struct {
	name, dir string // path from the root
	isTest    bool
	syntax    *ast.File
}

type textFile struct {
	name string
	text []byte
}

// readSource reads the project, excluding git metadata, build output and binary files.
func readSource(tree fs.FS) (*source, error) {
	s := &source{fset: token.NewFileSet(), paths: map[string]bool{}}
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if name == ".git" { // a directory, or a file in a linked worktree
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if d.IsDir() {
			if name == "bin" || name == "data" || name == "data-cluster" {
				return fs.SkipDir
			}
			s.paths[name] = true
			return nil
		}
		s.paths[name] = true
		if !d.Type().IsRegular() || strings.HasSuffix(name, ".test") || strings.HasSuffix(name, ".prof") {
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		if bytes.IndexByte(text, 0) >= 0 {
			return nil
		}
		s.texts = append(s.texts, textFile{name, text})
		if path.Ext(name) != ".go" || strings.Contains("/"+name, "/testdata/") || strings.Contains(name, "/_") { // the go command ignores these too
			return nil
		}
		syntax, err := parser.ParseFile(s.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		s.files = append(s.files, goFile{name, path.Dir(name), strings.HasSuffix(name, "_test.go"), syntax})
		return nil
	})
	return s, err
}

// below reports whether name is folder or is inside it.
func below(name, folder string) bool {
	return folder == "." || name == folder || strings.HasPrefix(name, folder+"/")
}

func belowAny(name string, folders []string) bool {
	return slices.ContainsFunc(folders, func(f string) bool { return below(name, f) })
}

// ruleFor returns the rule for packages in dir. The root's rule does not cover subdirectories.
func ruleFor(dir string) (importRule, bool) {
	var found importRule
	for _, r := range importRules {
		if dir == r.from || r.from != "." && below(dir, r.from) && len(r.from) > len(found.from) {
			found = r
		}
	}
	return found, found.from != ""
}

// imported returns the import paths of a file.
func (f *goFile) imported() []string {
	var paths []string
	for _, i := range f.syntax.Imports {
		p, err := strconv.Unquote(i.Path.Value)
		if err != nil {
			panic("the parser let the import path " + i.Path.Value + " through")
		}
		paths = append(paths, p)
	}
	return paths
}

// importsAgainstTheOrder reports imports that violate the layering, including those in tests.
func importsAgainstTheOrder(s *source) []string {
	var found []string
	for _, f := range s.files {
		rule, known := ruleFor(f.dir)
		if !known {
			found = append(found, fmt.Sprintf("%s: the folder has no place in the house; give it a rule in importRules", f.name))
			continue
		}
		for _, p := range f.imported() {
			for _, o := range outsideRules {
				if below(p, o.pkg) && !belowAny(f.dir, o.in) {
					found = append(found, fmt.Sprintf("%s imports %s, which only %s may", f.name, p, strings.Join(o.in, ", ")))
				}
			}
			if p == forTests && !f.isTest && f.dir != "e2e/sim" && !below(f.dir, "e2e/internal") {
				found = append(found, fmt.Sprintf("%s imports %s, which only tests may", f.name, p))
			}
			if !below(p, module) {
				continue
			}
			dir := strings.TrimPrefix(strings.TrimPrefix(p, module), "/")
			if dir == "" {
				dir = "."
			}
			to, _ := ruleFor(dir)
			switch {
			case to.from == rule.from: // both packages are under the same rule
			case belowAny(dir, forViews) && belowAny(f.dir, []string{"viewlayer", "protocols"}):
			case f.isTest && dir == "e2e/sim": // it imports nothing of the broker
			case f.isTest && dir == "e2e/harness" && below(f.dir, "gateway"): // it starts real servers
			case belowAny(dir, rule.to), f.isTest && belowAny(dir, testImports[rule.from]):
			default:
				found = append(found, fmt.Sprintf("%s imports %s; packages in %s may import %v", f.name, p, rule.from, rule.to))
			}
		}
	}
	return found
}

// impurities reports side effects and nondeterminism in code that must be pure.
func impurities(s *source) []string {
	var found []string
	hasMachine := false
	for _, f := range s.files {
		inView := below(f.dir, "viewlayer") && !f.isTest
		isPure := below(f.dir, stateMachine) && !f.isTest
		if !inView && !isPure {
			continue
		}
		hasMachine = hasMachine || isPure
		forbidden := impure
		if below(f.dir, scheduler) {
			forbidden = slices.DeleteFunc(slices.Clone(impure), func(p string) bool { return p == "time" })
		} else if inView {
			forbidden = impureInViews
		}
		for _, p := range f.imported() {
			if belowAny(p, forbidden) && p != "net/url" { // net/url does no I/O
				found = append(found, fmt.Sprintf("%s is pure and imports %s", f.name, p))
			}
		}
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				found = append(found, fmt.Sprintf("%s is pure and starts a goroutine", s.fset.Position(n.Pos())))
			case *ast.SelectorExpr:
				if x, is := n.X.(*ast.Ident); is && x.Name == f.nameOf("time") && slices.Contains(clockFuncs, n.Sel.Name) {
					found = append(found, fmt.Sprintf("%s is pure and uses time.%s", s.fset.Position(n.Pos()), n.Sel.Name))
				}
			}
			return true
		})
	}
	if !hasMachine {
		found = append(found, stateMachine+" is named as pure and does not exist")
	}
	return found
}

// nameOf returns the name under which the file imports the package, or "".
func (f *goFile) nameOf(pkg string) string {
	for i, p := range f.imported() {
		if p != pkg {
			continue
		}
		if n := f.syntax.Imports[i].Name; n != nil {
			return n.Name
		}
		return path.Base(pkg)
	}
	return ""
}

// packagesWithoutComment reports packages that lack a package comment.
func packagesWithoutComment(s *source) []string {
	var names []string
	told := map[string]bool{}
	for _, f := range s.files {
		pkg := f.syntax.Name.Name
		if f.isTest && strings.HasSuffix(pkg, "_test") {
			continue
		}
		key := f.dir + ": package " + pkg
		if _, seen := told[key]; !seen {
			names, told[key] = append(names, key), false
		}
		doc := f.syntax.Doc.Text()
		if strings.HasPrefix(doc, "Package "+pkg+" ") || pkg == "main" && doc != "" {
			told[key] = true
		}
	}
	var found []string
	for _, n := range names {
		if !told[n] {
			found = append(found, n+" has no package comment")
		}
	}
	return found
}

// vagueNames checks the names of Go files and of the folders they are in.
func vagueNames(s *source) []string {
	isVague := func(name string) bool {
		words := strings.FieldsFunc(name, func(r rune) bool { return r == '_' || r == '-' || r == '.' })
		return slices.ContainsFunc(words, func(w string) bool { return slices.Contains(vague, w) })
	}
	var found []string
	for _, f := range s.files {
		for _, part := range strings.Split(f.name, "/") {
			if isVague(part) {
				found = append(found, fmt.Sprintf("%s: %q says nothing; name the idea that is in it", f.name, part))
			}
		}
		if isVague(f.syntax.Name.Name) {
			found = append(found, fmt.Sprintf("%s: package %q says nothing; name the idea that is in it", f.name, f.syntax.Name.Name))
		}
	}
	return found
}

// longFiles reports files that exceed linesMax, unless they are generated.
func longFiles(s *source) []string {
	var found []string
	for _, f := range s.files {
		if f.isTest || ast.IsGenerated(f.syntax) {
			continue
		}
		if n := s.fset.File(f.syntax.Pos()).LineCount(); n > linesMax {
			found = append(found, fmt.Sprintf("%s has %d lines, at most %d are allowed", f.name, n, linesMax))
		}
	}
	return found
}

// foreignText reports forbidden text in any file.
func foreignText(s *source) []string {
	var found []string
	for _, t := range s.texts {
		for i, line := range bytes.Split(t.text, []byte("\n")) {
			for _, re := range foreign {
				if !bytes.Contains(line, []byte(re.part)) {
					continue
				}
				if re.Regexp == skipped && module+"/"+path.Dir(t.name) == forTests {
					continue
				}
				if m := re.Find(line); m != nil {
					found = append(found, fmt.Sprintf("%s:%d: %q has no place here", t.name, i+1, m))
				}
			}
		}
	}
	return found
}

var markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)

// deadLinks reports documentation links to project files that do not exist.
func deadLinks(s *source) []string {
	var found []string
	for _, t := range s.texts {
		if path.Ext(t.name) != ".md" {
			continue
		}
		for _, m := range markdownLink.FindAllSubmatch(t.text, -1) {
			link, _, _ := strings.Cut(string(m[1]), "#")
			if link == "" || strings.Contains(link, ":") {
				continue // an anchor in the same page, or an external URL
			}
			if !s.paths[path.Join(path.Dir(t.name), link)] {
				found = append(found, fmt.Sprintf("%s links to %s, which does not exist", t.name, link))
			}
		}
	}
	return found
}

// project is the project's tree, which all tests share.
var project = sync.OnceValues(func() (*source, error) { return readSource(os.DirFS("../..")) })

// checkTree runs a check over the project itself.
func checkTree(t *testing.T, check func(*source) []string) {
	t.Helper()
	s, err := project()
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(s.files, func(f goFile) bool { return f.name == "main.go" }) {
		t.Fatal("there is no main.go: this is not the project's root")
	}
	for _, v := range check(s) {
		t.Error(v)
	}
}

// callRule forbids some calls in a folder, and says what to use instead.
type callRule struct {
	in     string
	calls  []string
	except []string
	use    string
}

// logCalls restricts direct access to the log. Protocols and the gateway must write through package
// publish, and views must read client topics through package partition, so that each message rule
// is implemented once. The exempt files read the broker's internal shards.
var logCalls = []callRule{
	{"protocols", []string{"AppendBatch", "ShareBatch"}, nil, "viewlayer/publish"},
	{"gateway", []string{"AppendBatch", "ShareBatch"}, nil, "viewlayer/publish"},
	{"gateway", []string{"Read", "ReadFrom"}, nil, "a view, which reads through viewlayer/internal/partition"},
	{"viewlayer", []string{"Read", "ReadFrom"}, []string{
		"viewlayer/internal/partition",
		"viewlayer/delay/namespace.go",   // envelopes
		"viewlayer/delay/step.go",        // envelopes
		"viewlayer/delay/usage.go",       // envelopes
		"viewlayer/delay/waiting.go",     // envelopes
		"viewlayer/queue/node_reap.go",   // the index topic
		"viewlayer/producer/producer.go", // reads only batch headers
	}, "viewlayer/internal/partition"},
}

// localCalls keeps the check for local clients in one place.
var localCalls = []callRule{
	{"protocols", []string{"IsLoopback"}, []string{"protocols/stream/local.go"}, "stream.IsLocal"},
	{"gateway", []string{"IsLoopback"}, []string{"gateway/server/container", "gateway/cli/bench"}, "stream.IsLocal"}, // these two list interfaces
}

// detours reports calls that bypass the single write path or read path.
func detours(s *source) []string { return forbiddenCalls(s, logCalls) }

func forbiddenCalls(s *source, rules []callRule) []string {
	var found []string
	for _, rule := range rules {
		for _, f := range s.files {
			if f.isTest || !below(f.name, rule.in) || belowAny(f.name, rule.except) {
				continue
			}
			ast.Inspect(f.syntax, func(n ast.Node) bool {
				if name := logCall(n); slices.Contains(rule.calls, name) {
					found = append(found, fmt.Sprintf("%s calls %s; use %s", s.fset.Position(n.Pos()), name, rule.use))
				}
				return true
			})
		}
	}
	return found
}

// logCall returns the name of the function that an AST node calls, if it could be a log method.
func logCall(n ast.Node) string {
	const readArguments = 4 // of Store.Read and Store.ReadFrom
	if call, ok := n.(*ast.CallExpr); ok {
		if f, ok := call.Fun.(*ast.SelectorExpr); ok && (!strings.HasPrefix(f.Sel.Name, "Read") || len(call.Args) == readArguments) {
			return f.Sel.Name
		}
	}
	return ""
}

func TestOneWayInAndOneWayOut(t *testing.T)      { checkTree(t, detours) }
func TestImportsPointDown(t *testing.T)          { checkTree(t, importsAgainstTheOrder) }
func TestStateMachineIsPure(t *testing.T)        { checkTree(t, impurities) }
func TestEveryPackageSaysWhatFor(t *testing.T)   { checkTree(t, packagesWithoutComment) }
func TestNamesSaySomething(t *testing.T)         { checkTree(t, vagueNames) }
func TestFilesAreShort(t *testing.T)             { checkTree(t, longFiles) }
func TestDocumentsLinkToWhatExists(t *testing.T) { checkTree(t, deadLinks) }
func TestProjectSpeaksOnlyOfItself(t *testing.T) { checkTree(t, foreignText) }

func TestOnePlaceDecidesWhoIsLocal(t *testing.T) {
	checkTree(t, func(s *source) []string { return forbiddenCalls(s, localCalls) })
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
