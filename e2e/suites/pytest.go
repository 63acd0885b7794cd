package main

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// pytest is a suite in Python. scripts/suites.sh installs what python/NAME.txt lists into
// bin/suites/NAME, with the source distribution of the client.
type pytest struct {
	args       []string
	plugin     string // a module in the folder python, which points the suite at the broker
	repository string // where the tests are, if the source distribution lacks them
}

// runPytest runs a copy of the folder tests, so that they import the installed client.
func (s suite) runPytest(ctx context.Context, at target, o options) (*result, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	installed := filepath.Join(root, "bin", "suites", s.name)
	source := filepath.Join(installed, "source")
	if s.python.repository != "" {
		source = o.Checkout
	}
	temp, err := os.MkdirTemp("", "polylog-pytest-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp) // it holds only the copy and the report
	if err := os.CopyFS(filepath.Join(temp, "tests"), os.DirFS(filepath.Join(source, "tests"))); err != nil {
		return nil, fmt.Errorf("copying the tests of %s: %w", source, err)
	}
	args := append([]string{"-B", "-m", "pytest", "-q", "--tb=short", "--timeout=120", "--junitxml=report.xml", "-k", o.Only}, s.python.args...)
	if s.python.plugin != "" {
		args = append(args, "-p", s.python.plugin)
	}
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	cmd := inOwnGroup(ctx, temp, filepath.Join(installed, "bin", "python"), args...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "e2e", "suites", "python"),
		"AMQP_URL="+at.amqpURL(), "MQTT_USER="+at.user, "MQTT_PASSWORD="+at.password)
	said, runErr := cmd.CombinedOutput()
	r := &result{byName: map[string]*test{}}
	const someFailed = 1
	if runErr != nil && cmd.ProcessState.ExitCode() != someFailed {
		r.broken = fmt.Sprintf("pytest: %v\n%s", errors.Join(ctx.Err(), runErr), tail(string(said)).output())
	}
	text, err := os.ReadFile(filepath.Join(temp, "report.xml"))
	if err != nil {
		return nil, fmt.Errorf("pytest wrote no report: %w\n%s", errors.Join(ctx.Err(), runErr), tail(string(said)).output())
	}
	return r, r.readJUnit(text)
}

// tail returns a test that has the last lines of a text as its output.
func tail(text string) *test {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return &test{lines: lines[max(0, len(lines)-linesKept):]}
}

// readJUnit takes pytest's report. A test whose teardown fails too stands in it twice.
func (r *result) readJUnit(text []byte) error {
	var junit struct {
		Cases []struct {
			Class    string   `xml:"classname,attr"`
			Name     string   `xml:"name,attr"`
			Failures []string `xml:"failure"`
			Errors   []string `xml:"error"`
			Skipped  []string `xml:"skipped"`
		} `xml:"testsuite>testcase"`
	}
	if err := xml.Unmarshal(text, &junit); err != nil {
		return fmt.Errorf("reading pytest's report: %w", err)
	}
	for _, c := range junit.Cases {
		t := r.test(strings.TrimPrefix(strings.TrimPrefix(c.Class+"."+c.Name, "."), "tests."))
		switch wrong := append(c.Failures, c.Errors...); {
		case t.state == failed:
		case len(wrong) > 0:
			t.state, t.lines = failed, tail(wrong[0]).lines
		case len(c.Skipped) > 0:
			t.state = skipped
		default:
			t.state = passed
		}
	}
	return nil
}
