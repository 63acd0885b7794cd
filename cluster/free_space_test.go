package cluster

import (
	"testing"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestANodesOwnDiskAlarmDoesNotWaitForTheNextHeartbeat(t *testing.T) {
	t.Parallel()
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, FreeMin: 1 << 60})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	seed.Await(t, "the disk alarm", func() bool { return store.FreeSpace().Alarm })
	r := &replicatedLog{o: &Options{Node: "n1"}}
	r.admission.own.Store(store)
	r.admission.fullest.Store(&memberFreeSpace{"n1", logstore.FreeSpace{Free: 1 << 30, Min: 1 << 20}})
	r.admission.allowance.Store(1 << 20)
	if err := r.Admit(t.Context(), 1, false); !errtype.Is[*logstore.DiskFullError](err) {
		t.Errorf("a publish during the alarm gets %v", err)
	}
}
