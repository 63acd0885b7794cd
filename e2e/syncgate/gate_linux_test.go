//go:build linux && !portable

package syncgate

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// syncsVar makes the test binary a child that syncs a file, and has the file's name.
const syncsVar = "SYNCGATE_FILE"

func TestAChildsSyncsAreCountedAndDelayed(t *testing.T) {
	const syncs, delay = 3, 100 * time.Millisecond
	if name := os.Getenv(syncsVar); name != "" {
		f, err := os.Create(name)
		for i := 0; i < syncs && err == nil; i++ {
			err = f.Sync()
		}
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	gate, err := Open()
	seed.Needs(t, "a seccomp listener", err)
	gate.Slow(delay)
	defer gate.Slow(0)
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.SysProcAttr = append(os.Environ(), syncsVar+"="+t.TempDir()+"/file"), harness.OwnGroup()
	began := time.Now()
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	took := time.Since(began)
	if n := gate.Syncs(child.Process.Pid); n != syncs || took < syncs*delay {
		t.Errorf("%d syncs are counted in %v, want %d", n, took, syncs)
	}
}
