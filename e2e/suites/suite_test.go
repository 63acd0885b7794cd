package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestResultsOfTestsAreRead(t *testing.T) {
	t.Parallel()
	events := `{"Action":"run","Test":"TestA"}
{"Action":"output","Test":"TestA","Output":"=== RUN   TestA\n"}
{"Action":"output","Test":"TestA","Output":"a_test.go:1: wrong\n"}
{"Action":"fail","Test":"TestA","Elapsed":1}
{"Action":"run","Test":"TestB"}
{"Action":"pass","Test":"TestB"}
{"Action":"run","Test":"TestB/sub"}
{"Action":"skip","Test":"TestB/sub"}
{"Action":"run","Test":"TestC"}
{"Action":"output","Output":"panic: it died\n"}
{"Action":"fail","Package":"p"}
`
	r := &result{byName: map[string]*test{}}
	if err := r.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	r.close()
	for name, want := range map[string]state{"TestA": failed, "TestB": passed, "TestB/sub": skipped, "TestC": failed} {
		if got := r.byName[name]; got == nil || got.state != want {
			t.Errorf("%s is %+v, want state %d", name, got, want)
		}
	}
	if o := r.byName["TestA"].output(); !strings.Contains(o, "wrong") || strings.Contains(o, "RUN") {
		t.Errorf("the output of TestA is %q", o)
	}
	if !strings.Contains(r.broken, "TestC did not end") || !strings.Contains(r.broken, "it died") {
		t.Errorf("what is said of the end: %q", r.broken)
	}
}

func TestSubtestsOfKnownFailuresAreKnown(t *testing.T) {
	t.Parallel()
	known := map[string]string{"TestA": "", "TestB/one": ""}
	for name, want := range map[string]bool{"TestA/sub": true, "TestAB": false, "TestB": true, "TestB/two": false} {
		if got := parentKnown(name, known); got != want {
			t.Errorf("%s is known: %v, want %v", name, got, want)
		}
	}
}

func TestReportsOfPytestAreRead(t *testing.T) {
	t.Parallel()
	r := &result{byName: map[string]*test{}}
	err := r.readJUnit([]byte(`<testsuites><testsuite>
<testcase classname="tests.a" name="good"/>
<testcase classname="tests.a" name="left"><skipped message="no TLS"/></testcase>
<testcase classname="tests.a" name="bad"><failure>1 is not 2</failure></testcase>
<testcase classname="tests.a" name="bad"><error>in the teardown</error></testcase>
<testcase classname="" name="tests.b"><error>no such module</error></testcase>
</testsuite></testsuites>`))
	if err != nil || len(r.tests) != 4 {
		t.Fatalf("it has %d tests: %v", len(r.tests), err)
	}
	for name, want := range map[string]state{"a.good": passed, "a.left": skipped, "a.bad": failed, "b": failed} {
		if got := r.byName[name]; got == nil || got.state != want {
			t.Fatalf("%s is %+v, want state %d", name, got, want)
		}
	}
	if o := r.byName["a.bad"].output(); !strings.Contains(o, "1 is not 2") {
		t.Errorf("the output is %q", o)
	}
}

func TestPythonSuitesInstallTheVersionThatTheyName(t *testing.T) {
	t.Parallel()
	for _, s := range suites {
		if s.python == nil {
			continue
		}
		list, err := os.ReadFile(filepath.Join("python", s.name+".txt"))
		if want := "\n" + s.module + "==" + s.version + "\n"; err != nil || !strings.Contains(string(list), want) {
			t.Errorf("the list of %s lacks %q: %v", s.name, want, err)
		}
	}
}
