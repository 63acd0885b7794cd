package imports_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The unit forbids a restart after status 2, so only a wrong command line may end with it.
func TestTheUnitRunsTheCommandWithTheGuidesFile(t *testing.T) {
	t.Parallel()
	here, there := startPolylog(t), startPolylog(t)
	for _, s := range []side{here, there} {
		for _, line := range []string{"user add admin -tags administrator", "permission set admin .* .* .*"} {
			add := harness.Command{Args: append(strings.Fields(line), "-http", s.http), Stdin: strings.NewReader("secret\n")}
			if output, status, err := add.Run(t.Context()); status != 0 || err != nil {
				t.Fatalf("%s ends with %d: %s%v", line, status, output, err)
			}
		}
	}
	metrics, err := harness.FreeAddress()
	must(t, err)
	start := func(changes ...string) *command {
		changes = append(changes, "old:15672", there.http, "127.0.0.1:15672", here.http, "127.0.0.1:15693", metrics, "…", "secret")
		return startAsUnit(t, strings.NewReplacer(changes...))
	}

	start("-metrics", "-no-such-flag").ends(2)
	start("…", "a wrong password").ends(1)
	service := start().says(joined)
	awaitPage(t, metrics+"/metrics", `polylog_import_joined{vhost="/"} 1`)
	service.signal(syscall.SIGTERM).ends(0)
	if service.count("secret") > 0 {
		t.Error("the journal gets the password")
	}
	const bySignal = -1
	start().says(joined).signal(syscall.SIGABRT).ends(bySignal) // as after a panic
}

// startAsUnit runs the unit's command line in the unit's environment, with the guide's file.
func startAsUnit(t *testing.T, fillIn *strings.Replacer) *command {
	root, err := harness.Root()
	must(t, err)
	find := func(file, pattern string) (found []string) {
		text, err := os.ReadFile(filepath.Join(root, file))
		must(t, err)
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			found = append(found, fillIn.Replace(string(m[1])))
		}
		return found
	}
	binary, err := harness.Binary()
	must(t, err)
	const unit = "deploy/debian/polylog-import.service"
	args := strings.Join(find(unit, `(?m)^ExecStart=/usr/bin/polylog (.*)`), "")
	// systemd splits $NAME into words, and not ${NAME}.
	args = regexp.MustCompile(`\$\{\w+\}`).ReplaceAllString(args, `"$0"`)
	cmd := exec.Command("sh", "-c", `ulimit -c 0 && exec "$0" `+args, binary)
	cmd.Env = append(find(unit, `(?m)^Environment=(.*)`), find("docs/reference/import-rabbitmq.md", `(?m)^([A-Z_]+=.*)`)...)
	return startProcess(t, cmd)
}
