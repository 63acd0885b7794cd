package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// samplePackage begins each package that TestRerunHidesNoBrokenTest tests.
const samplePackage = `package sample

import ("os"; "testing")

// runs returns how often the test has run, this time included.
func runs(t *testing.T) int {
	marks, _ := os.ReadFile(t.Name())
	os.WriteFile(t.Name(), append(marks, 'x'), 0o600)
	return len(marks) + 1
}

func TestUnsteady(t *testing.T) { if runs(t) == 1 { t.Error("the first failure") } }
`

// TestRerunHidesNoBrokenTest gives scripts/rerun.sh, which decides the outcome of make test, an
// unsteady test that is on its list. The run must stay green and report it, unless something else
// is broken too.
func TestRerunHidesNoBrokenTest(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	must(t, err)
	for _, c := range []struct {
		name, beside string
		other        string // the source of a second package
		run          string // the value of -run
		red          string // a part of the output; "": the run is green
	}{
		{name: "a -run that names a missing test", run: "Unsteady|Moved", red: "Moved matches no test"},
		{name: "a skip", run: "Unsteady|Disk", beside: `func TestDisk(t *testing.T) { t.Log("NOT TESTED: it needs a disk") }`},
		{name: "a test that is not listed", beside: `func TestOnce(t *testing.T) { TestUnsteady(t) }`, red: "TestOnce"},
		{name: "two failures", beside: `func TestListed(t *testing.T) { if runs(t) <= 2 { t.Fail() } }`, red: "--- FAIL: TestListed"},
		{name: "a crash", beside: `func TestListed(t *testing.T) { if runs(t) == 1 { panic("once") } }`, red: "panic: once"},
		{name: "an exit", beside: `func TestListed(t *testing.T) { if runs(t) == 1 { os.Exit(3) } }`, red: "TestListed"},
		{name: "a package that does not compile", other: "var _ = missing", red: "undefined: missing"},
		{name: "a subtest that fails after another", red: "--- FAIL: TestListed/second", beside: `func TestListed(t *testing.T) {
			spoiled := false
			t.Run("first", func(*testing.T) { spoiled = true })
			t.Run("second", func(t *testing.T) { if spoiled { t.Fail() } })
		}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.Mkdir(filepath.Join(dir, "other"), 0o700))
			for name, text := range map[string]string{
				"go.mod": "module sample\ngo 1.26\n", "sample_test.go": samplePackage + c.beside, "other/other.go": "package other\n" + c.other,
				"list": "sample TestUnsteady: a reason\nsample TestListed: a reason\n",
			} {
				must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
			cmd := exec.Command(filepath.Join(root, "scripts", "rerun.sh"), "report", "./...", "-run", c.run)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "POLYLOG_UNSTEADY=list")
			out, err := cmd.CombinedOutput()
			if (err != nil) != (c.red != "") || !strings.Contains(string(out), c.red) {
				t.Fatalf("the script ended with %v and printed %q", err, out)
			}
			if c.red != "" {
				return
			}
			report, err := os.ReadFile(filepath.Join(dir, "report"))
			must(t, err)
			if want := "not tested: TestDisk: it needs a disk\npassed only in its second run: sample TestUnsteady\n"; string(report) != want {
				t.Errorf("the report is %q, want %q", report, want)
			}
		})
	}
}
