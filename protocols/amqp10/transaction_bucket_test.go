package amqp10

import (
	"math"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

func TestCommitWaitsForTheBucketThatHasItsRejectedMessage(t *testing.T) {
	t.Parallel()
	bucket := buckettest.NewFaulty(buckettest.NewMemory())
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Bucket: bucket})
	b.declare("dead", nil)
	b.declare("in", map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	b.check(b.sender(b.session(), "in").Send(b.ctx, amqp.NewMessage([]byte("job")), nil))
	w := worker{b.peer()}
	w.attachSender(toCoordinator, &wire.Target{Coordinator: true})
	id := w.declareTxn()
	w.receive(fromIn, "in", 1)
	job := expect[*wire.Transfer](w.peer).DeliveryID.Value
	in, err := b.topics.Find("/", "in")
	b.check(err)
	_, _, err = b.store.Offload(b.ctx, in.Shards[0], logstore.Offload{Before: math.MaxInt64, MinBytes: 1})
	b.check(err)

	bucket.Set(buckettest.Fail)
	time.AfterFunc(500*time.Millisecond, func() { bucket.Set(buckettest.None) })
	w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Rejected, TxnID: id}})
	if s := w.discharge(id, false); s.Kind != wire.Accepted {
		t.Fatalf("the commit is %+v", s.Error)
	}
	w.ready("dead", 1)
}
