package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

func TestLinesOfProgramsAreCounted(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	r := newReport(&out)
	l := r.lines("a client")
	for _, part := range []string{"ok it works\nsome noise\nFAIL it", " breaks: line 7: no: really\n", "okay is no check\nok the last"} {
		fmt.Fprint(l, part)
	}
	if seen, failed := l.end(); seen != 3 || failed != 1 {
		t.Errorf("saw %d checks, %d failed", seen, failed)
	}
	if r.close() {
		t.Error("a run with a failure passed")
	}
	for _, want := range []string{"pass  a client: it works", "FAIL  a client: it breaks: line 7: no: really", "pass  a client: the last", "\n2 passed, 1 failed\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, out.String())
		}
	}
}

func TestRunOfNothingFails(t *testing.T) {
	t.Parallel()
	if newReport(&strings.Builder{}).close() {
		t.Error("a run without checks passed")
	}
	r := newReport(&strings.Builder{})
	r.check("a", "b", nil, 0)
	if !r.close() {
		t.Error("a run with one check that passed failed")
	}
	r.check("a", "c", errors.New("no"), 0)
	if r.close() {
		t.Error("a run with a failure passed")
	}
}

func TestProgramsExist(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{}
	var sources string // a program names the files that it runs in turn, such as node/drain.js
	for _, p := range slices.Concat(programs, loginPrograms, frameworks, []program{overRestart, healthy}) {
		file := p.argv[len(p.argv)-1]
		if p.argv[0] == "go" { // it names a package
			file += "/main.go"
		}
		named[file] = true
		source, err := os.ReadFile(filepath.Join(root, file))
		sources += string(source)
		if err != nil {
			t.Errorf("%s: %v", p.name, err)
		}
		if p.needs&needOneLog != 0 && p.needs&^needMQTT != needAMQP|needKafka|needOneLog {
			t.Errorf("%s needs one log and not both protocols", p.name)
		}
	}
	var soaks string // these tests run programs of their own
	for _, name := range []string{"e2e/imports/shop_test.go", "e2e/imports/celery_test.go", "e2e/imports/spring_test.go",
		"e2e/faults/kafka_outage_clients_test.go", "e2e/faults/routine_clients_test.go", "e2e/faults/share_clients_test.go"} {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		soaks += string(text)
	}
	found, err := filepath.Glob(filepath.Join(root, "e2e/clients/*/*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range found {
		name, err := filepath.Rel(root, f)
		if err != nil {
			t.Fatal(err)
		}
		program := slices.Contains([]string{".py", ".js", ".sh", ".rb", ".java"}, filepath.Ext(name))
		helper := strings.Contains(sources, strings.TrimPrefix(name, "e2e/clients/")) ||
			strings.Contains(sources, `"`+filepath.Base(name)+`", cwd=here`) ||
			strings.Contains(soaks, `"`+filepath.Base(name)) || strings.Contains(soaks, filepath.ToSlash(name)) ||
			strings.Contains(sources, "$here/"+filepath.Base(name)) ||
			strings.Contains(sources, "from "+strings.TrimSuffix(filepath.Base(name), ".py")+" import")
		if program && !helper && !strings.HasPrefix(filepath.Base(name), "checks.") && !named[filepath.ToSlash(name)] {
			t.Errorf("%s is a program that nothing runs", name)
		}
	}
}
