//go:build linux && !portable

package main

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// syncsVar makes the test binary a child that syncs a file, and has the file's name.
const syncsVar = "PEERBENCH_SYNCS"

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
	gate, err := openSyncGate()
	seed.Needs(t, "a seccomp listener", err)
	gate.slow(delay)
	defer gate.slow(0)
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.SysProcAttr = append(os.Environ(), syncsVar+"="+t.TempDir()+"/file"), harness.OwnGroup()
	began := time.Now()
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	took := time.Since(began)
	if c, err := gate.spent([]int{child.Process.Pid}); err != nil || c.syncs != syncs || took < syncs*delay {
		t.Errorf("%d syncs are counted in %v, want %d (%v)", c.syncs, took, syncs, err)
	}
}
