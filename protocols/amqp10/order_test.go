package amqp10

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// roomless is a replicated log that can refuse all proposals, as a full disk does.
type roomless struct {
	*logtest.Order
	isFull atomic.Bool
}

func (r *roomless) Propose(ctx context.Context, proposal []byte) error {
	if r.isFull.Load() {
		return &logstore.DiskFullError{Err: vfs.ErrNoSpace}
	}
	return r.Order.Propose(ctx, proposal)
}

// holdingWorker returns a worker that publishes to the queue "in", and the id of a job that it
// holds from there.
func holdingWorker(t *testing.T, order logstore.Sequencer, arguments map[string]any) (w worker, job uint32) {
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	b.declare("in", arguments)
	b.check(b.sender(b.session(), "in").Send(b.ctx, amqp.NewMessage([]byte("job")), nil))
	w = worker{b.peer()}
	w.attachSender(toCoordinator, &wire.Target{Coordinator: true})
	w.attachSender(toOut, targetAt("in"))
	w.receive(fromIn, "in", 1)
	return w, expect[*wire.Transfer](w.peer).DeliveryID.Value
}

// awaitsSettler reports whether a connection's reader waits for the settler of a session.
func (b *broker) awaitsSettler() (does bool) {
	b.server.roster.Each(func(c *connection) {
		c.mu.Lock()
		sessions := slices.Collect(maps.Values(c.sessions))
		c.mu.Unlock()
		for _, s := range sessions {
			s.mu.Lock()
			does = does || slices.ContainsFunc(s.outgoing.settler.batches, func(b batch) bool { return b.done != nil })
			s.mu.Unlock()
		}
	})
	return does
}

func TestAPublishWaitsForTheRequeuesOfATransaction(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		order := logtest.New()
		w, job := holdingWorker(t, order, nil)
		t.Cleanup(order.Mend)
		id := w.declareTxn()
		w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Released, TxnID: id}})
		order.Hold()
		w.discharge(id, fails)
		w.transfer(wire.Transfer{Handle: toOut}, dataSection("later"))
		seed.Await(t, "the reader waits behind the requeue", w.awaitsSettler)
		order.Release()
		w.ready("in", 2)
	}
}

func TestARollbackDoesNotTakeTheRoomOfEarlierPublishes(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	w, job := holdingWorker(t, order, map[string]any{"x-max-length": 2, "x-overflow": "reject-publish"})
	t.Cleanup(order.Mend)
	id := w.declareTxn()
	w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Accepted, TxnID: id}})
	order.Hold()
	before := order.Len()
	w.transfer(wire.Transfer{Handle: toOut}, dataSection("first"))
	seed.Await(t, "the first message is proposed", func() bool { return order.Len() > before })
	w.transfer(wire.Transfer{Handle: toOut}, dataSection("second"))
	// A slow round trip gives the rollback time to overtake. A right broker passes at any speed.
	time.AfterFunc(100*time.Millisecond, order.Release)
	w.discharge(id, true)
	w.ready("in", 3)
}

func TestReceiversGoOnWhileARequeueAndAPublishWaitForRoom(t *testing.T) {
	t.Parallel()
	order := &roomless{Order: logtest.New()}
	w, job := holdingWorker(t, order, nil)
	order.isFull.Store(true)
	defer order.isFull.Store(false)
	w.send(&wire.Disposition{Role: wire.Receiver, First: job, Last: job, Settled: true, State: wire.State{Kind: wire.Released}})
	w.transfer(wire.Transfer{Handle: toOut}, dataSection("later"))
	w.send(&wire.Flow{IncomingWindow: 9, Handle: wire.Some(fromIn), Echo: true})
	if f := expect[*wire.Flow](w.peer); f.Handle.Value != fromIn {
		t.Errorf("the answer is %+v", f)
	}
}
