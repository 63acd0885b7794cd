package exchange

import (
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestABindingOutlastsAPowerLossRightAfterItsAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t, "q")
		s.declare("x", Fanout)
		s.bind("x", "q", "")
		s.fs = s.fs.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
		s.store.Close() // its disk has crashed
		s.start()
		s.expect("q", "x", "")
	})
}
