package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// The unit forbids a restart after status 2, with which Go also ends a program that has crashed.
func TestUnderItsUnitACrashEndsByASignal(t *testing.T) {
	t.Parallel()
	root, err := harness.Root()
	must(t, err)
	unit, err := os.ReadFile(filepath.Join(root, "deploy/debian/polylog.service"))
	must(t, err)
	binary, err := harness.Binary()
	must(t, err)
	dir := t.TempDir()
	addresses, free := filepath.Join(dir, "addresses"), "127.0.0.1:0"
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -c 0 && exec "$@"`, "sh", binary, "serve",
		"--data", filepath.Join(dir, "data"), "--addresses", addresses,
		"--amqp", free, "--kafka", free, "--mqtt", free, "--http", free)
	cmd.Env = []string{}
	for _, line := range regexp.MustCompile(`(?m)^Environment=(.*)`).FindAllSubmatch(unit, -1) {
		cmd.Env = append(cmd.Env, string(line[1]))
	}
	must(t, cmd.Start())
	must(t, harness.Await(2*patience, "the broker to start", func() error {
		_, err := os.Stat(addresses)
		return err
	}))
	must(t, cmd.Process.Signal(syscall.SIGABRT)) // the runtime ends as it does after a panic
	if err := cmd.Wait(); !cmd.ProcessState.Sys().(syscall.WaitStatus).Signaled() {
		t.Errorf("the crash ends with %v", err)
	}
}
