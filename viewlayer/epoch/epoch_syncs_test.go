package epoch

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func TestEachPowerLossBeginsAnotherEpoch(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	for want := range int32(3) {
		store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, Sync: logstore.SyncOS, SegmentBytes: 64 << 10})
		if err != nil {
			t.Fatal(err)
		}
		e, err := Open(t.Context(), store, topic.Open(topic.Options{Store: store, Now: time.Now}), true)
		disk = disk.Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
		store.Close() // its disk has crashed
		if err != nil || e.Current() != want {
			t.Fatalf("the epoch is %d, want %d: %v", e.Current(), want, err)
		}
	}
}
