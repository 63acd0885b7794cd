package tiering

import (
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

func TestCancelWithAnIDEndsOnlyThatJob(t *testing.T) {
	t.Parallel()
	b := buckettest.NewFaulty(buckettest.NewMemory())
	b.Set(buckettest.Hang)
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), Bucket: b, Sync: logstore.SyncOS, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	n := &Node{Owner: tier.NewOwner(store, tier.OwnerOptions{Cluster: "id", Now: time.Now}), Now: time.Now}
	defer n.Stop()
	if err := n.Begin(Check); err != nil {
		t.Fatal(err)
	}
	j, cancels := n.lastJob(), 0
	cancel := j.cancel
	j.cancel = func() {
		cancels++
		cancel()
	}
	if n.Cancel("another"); cancels != 0 {
		t.Error("the id of another job ends this one")
	}
	n.Cancel(j.ID)
	if ended, _ := n.Await(t.Context()); cancels != 1 || !ended.Done || ended.Error == "" {
		t.Errorf("after its own id the job is %+v", ended)
	}
}
