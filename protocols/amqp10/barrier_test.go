package amqp10

import (
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// workerWithJobs returns a peer whose link 0 sends results, and whose link 1 holds n jobs.
func (b *broker) workerWithJobs(n uint32) *peer {
	b.declare("results", nil)
	b.declare("work", nil)
	p := b.peer()
	p.attachSender(0, targetAt("results"))
	p.receive(1, "work", n)
	for range n {
		b.enqueue("work", "job")
		expect[*wire.Transfer](p)
	}
	return p
}

func (p *peer) acceptUnsettled(id uint32) {
	p.send(&wire.Disposition{Role: wire.Receiver, First: id, Last: id, State: wire.State{Kind: wire.Accepted}})
}

func TestFailedSendAffectsOnlyItsLink(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	p := b.workerWithJobs(2)
	p.transfer(wire.Transfer{Settled: true}, []byte("no message"))
	p.reported(expect[*wire.Detach](p).Error, wire.DecodeError)
	for id := range uint32(2) { // before and after the client's detach
		p.acceptUnsettled(id)
		if got := expect[*wire.Disposition](p).State.Kind; got != wire.Accepted {
			t.Errorf("the outcome of delivery %d is %v", id, got)
		}
		if id == 0 {
			p.send(&wire.Detach{Closed: true})
		}
	}
	p.send(&wire.End{})
	if e := expect[*wire.End](p).Error; e != nil {
		t.Errorf("the session ends with %v", e)
	}
	b.ready("work", 0)
}

func TestBarrierFailsADetachBehindABlockedOutcome(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	p := b.workerWithJobs(1)
	defer b.fillDisk()()
	p.blockPublishing(0)
	p.acceptUnsettled(0)
	p.send(&wire.Detach{Handle: 1, Closed: true})
	if got := expect[*wire.Disposition](p).State.Kind; got != wire.Released {
		t.Errorf("the outcome is %v", got)
	}
	p.reported(expect[*wire.Close](p).Error, wire.ConnectionForced)
	b.ready("work", 1)
}

func TestBarrierLetsOtherSessionsSettle(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("results", nil)
	b.declare("work", nil)
	b.enqueue("work", "job")
	conn := b.dial()
	sender := b.sender(b.begin(conn), "results")
	defer b.fillDisk()()
	b.check(sender.Send(b.ctx, amqp.NewMessage(make([]byte, 4<<20)), &amqp.SendOptions{Settled: true}))
	seed.Await(t, "publishing is blocked", b.isBlocked)
	receiver, err := b.begin(conn).NewReceiver(b.ctx, "work", nil)
	b.check(err)
	job, err := receiver.Receive(b.ctx, nil)
	b.check(err)
	b.check(receiver.AcceptMessage(b.ctx, job))
	seed.Await(t, "the job is settled", func() bool { return b.server.counts.acknowledged.Load() == 1 })
}

func TestBarrierStopsDeliveriesToABlockedWorker(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	p := b.workerWithJobs(1)
	b.enqueue("work", "later")
	free := b.fillDisk()
	defer free()
	p.blockPublishing(0)
	p.acceptUnsettled(0)
	flow := wire.Flow{IncomingWindow: 1 << 20, Handle: wire.Some(1), DeliveryCount: wire.Some(1), LinkCredit: wire.Some(1), Drain: true}
	p.send(&flow)
	expect[*wire.Flow](p) // the drain gets no message
	flow.DeliveryCount, flow.Drain, flow.Echo = wire.Some(2), false, true
	p.send(&flow)
	expect[*wire.Flow](p)
	free()
	for isJob := false; !isJob; {
		_, isJob = p.next().(*wire.Transfer)
	}
}
