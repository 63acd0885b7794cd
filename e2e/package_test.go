package e2e

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The test needs Linux with dpkg-deb, and builds nfpm the first time.
func TestPackagedBrokerRunsAsItsUnitSays(t *testing.T) {
	seed.Soak(t)
	root, err := harness.Root()
	must(t, err)
	out, system := t.TempDir(), t.TempDir()
	execute(t, root, nil, "scripts/package.sh", out, "v1.2.3-4-gabc", "linux/"+runtime.GOARCH)
	name := "polylog-v1.2.3-4-gabc-linux-" + runtime.GOARCH
	execute(t, out, nil, "sha256sum", "--check", "SHA256SUMS")
	execute(t, out, nil, "tar", "-xzf", name+".tar.gz")
	must(t, expectText(execute(t, out, nil, filepath.Join(out, name, "polylog"), "version"), "v1.2.3-4-gabc"))
	must(t, expectText(execute(t, out, nil, "dpkg-deb", "--field", name+".deb"), "Version: 1.2.3.4.gabc"))
	execute(t, out, nil, "dpkg-deb", "--extract", name+".deb", system)

	unit, err := os.ReadFile(filepath.Join(system, "usr/lib/systemd/system/polylog.service"))
	must(t, err)
	_, line, _ := strings.Cut(string(unit), "\nExecStart=")
	line, _, _ = strings.Cut(line, "\n")
	start := strings.Fields(strings.ReplaceAll(" "+line, " /", " "+system+"/"))
	b := harness.Start(t, harness.Options{Alone: true, Binary: start[0], Args: start[2:]})
	wantOneLog(t, b)
	if _, err := os.Stat(filepath.Join(system, "var/lib/polylog/lock")); err != nil {
		t.Errorf("the broker does not use the unit's data directory: %v", err)
	}

	script := `. usr/share/bash-completion/completions/polylog; COMP_WORDS=(polylog import ka) COMP_CWORD=2; _polylog; echo "${COMPREPLY[@]}"`
	if got := execute(t, system, []string{"PATH=" + system + "/usr/bin"}, "bash", "-c", script); got != "kafka" {
		t.Errorf("bash completes `polylog import ka` by %q", got)
	}
}
