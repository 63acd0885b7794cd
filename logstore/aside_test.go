package logstore

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestALogThatIsSetAsideSurvivesEveryCrash(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	replacement, disk := take(t)
	old := &taken{}
	s := openMem(t, disk.Snapshot())
	old.seq, old.hash = s.Hash()
	mustClose(t, s)
	for at, done := 1, false; !done; at++ {
		mem, ops := disk.Snapshot(), 0
		done = SetAside(vfs.NewFault(mem, func(op vfs.Op) error {
			if changes(op) {
				if ops++; ops >= at {
					return vfs.ErrCrashed
				}
			}
			return nil
		}), "d", "kept") == nil
		after := mem.Crash(vfs.CrashPlan{Kind: vfs.CrashKind(r.IntN(4)), Rand: r})
		if begun, _ := Unfinished(after, "d"); !begun && !done {
			old.isAt(t, after, "d")
			continue
		}
		if err := replacement.restore(after, "d"); err != nil {
			t.Fatalf("crash before operation %d: %v", at, err)
		}
		old.isAt(t, after, "d/kept")
		replacement.isAt(t, after, "d")
	}
}
