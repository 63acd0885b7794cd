package queue

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// suspect makes the other nodes suspect the consumer's node, with the report that it would send
// now. A node that only lags has promised to deliver none of the provisional claims that it has not seen.
func (p *player) suspect(hasFailed bool) *provisional.Suspect {
	v := p.node.v
	s := &provisional.Suspect{Node: v.node, Epoch: v.epoch, Report: v.gate.Report(v.now(), false), HasFailed: hasFailed}
	if !hasFailed {
		s.Cutoff = never
	}
	p.d.suspect.Store(s)
	return s
}

func (d *assigned) revoke() {
	d.t.Helper()
	d.passed(d.first)
	d.first.check(d.first.v.Suspend(d.t.Context(), func() []string { return nil }))
	d.suspect.Store(nil)
}

func TestASuspectLosesItsOffersAndKeepsItsRunningJobs(t *testing.T) {
	t.Parallel()
	for hasFailed, acquired := range map[bool]uint32{true: 1, false: 0} {
		d := newAssigned(t, argType, "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", 3_600_000)
		p := d.onAppendRegistration("b", 10)
		p.assign(1)
		running := p.expect(0, 1)
		p.whileAssignedTo(func() {
			d.send(1)
			d.send(1)
			p.node.check(p.node.v.awaitLatest(t.Context()))
			p.suspect(hasFailed)
			d.revoke()
			d.send(1)
			for i, want := range []uint32{acquired, acquired, 0} {
				expectDelivery(t, d.first.get("q", d.first.holder("other")), int64(1+i), want)
			}
			d.passed(p.node)
		})
		p.ack(running...)
		p.node.check(p.h.CheckSettled())
		if n := p.node.stored("q"); n != 3 {
			t.Errorf("%d messages are stored after the running job's ack, want 3", n)
		}
		p.assign(1)
		p.expect(4, 5)
	}
}

func TestALaggingNodeKeepsOffersThatItMayStillDeliver(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.whileAssignedTo(func() {
		d.send(1)
		p.suspect(false).Cutoff = 0
		if d.revoke(); d.first.ready("q") > 0 {
			t.Error("the offer was revoked")
		}
	})
	p.expect(0, 1)
}

func TestAnOfferAcceptedAfterAStallIsNotRevoked(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.suspect(true)
	p.node.v.gate.Tick(p.node.now().Add(-time.Minute))
	p.assign(1)
	job := p.expect(0, 1)
	if d.revoke(); d.first.ready("q") > 0 {
		t.Error("the running job was requeued")
	}
	if p.ack(job...); len(p.node.indexRecords()) > 0 {
		t.Errorf("the index has %+v", p.node.indexRecords())
	}
}

func TestAConsumerThatReconnectsAtOnceKeepsTheOrder(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 2)
	p.whileAssignedTo(func() { d.kill("b") })
	p.suspect(true)
	d.send(3)
	for i, g := range d.join("c", 10).receive(3) {
		expectDelivery(t, g, int64(i), uint32(1-i/2))
	}
}

func TestCreditReturnsAfterAnUnseenOfferWasRevoked(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 1)
	// The clock stands still, so no later sweep is a full one.
	seed.Await(t, "a sweep that leaves the idle queue alone", func() bool { return p.node.sweepAfter(0) == 0 })
	p.whileAssignedTo(func() {
		p.node.v.follower.reading.Lock()
		defer p.node.v.follower.reading.Unlock()
		d.send(1)
		p.suspect(true)
		d.revoke()
		d.first.get("q", d.first.holder("other"))
		d.passed(p.node)
	})
	seed.Await(t, "a new request", func() bool {
		_, err := p.node.v.Sweep(t.Context())
		p.node.check(err)
		return p.asks()
	})
}

func TestTheSweepStaysWhileAnOfferCanBeLostWithoutANewMessage(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*assigned){
		"an unfetched offer": func(d *assigned) { d.send(1) },
		"a backlog":          func(d *assigned) { d.send(1, logstore.CloseDispatchConfig(d.shard)) },
	} {
		d := newAssigned(t)
		p := d.onAppendRegistration("b", 10)
		stays := func() bool { return p.c.q.onAppend.checkProvisional(p.node.store, p.c.q.parts, p.c.q.wake) }
		p.whileAssignedTo(func() {
			if stays() {
				t.Error("the sweep stays with an idle queue")
			}
			change(d)
			if d.passed(p.node); !stays() {
				t.Errorf("the sweep leaves a queue with %s", name)
			}
		})
		p.expect(0, 1)
	}
}

func TestTheAckOfARevokedOfferIsNotConfirmed(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 1)
	p.suspect(true)
	p.assign(1)
	job := p.expect(0, 1)
	d.revoke()
	if p.ack(job...); p.h.CheckSettled() == nil {
		t.Error("the ack passes for effective")
	}
	expectDelivery(t, p.receive(1)[0], 0, 1)
}

func TestALostAckIsForgottenOnceItsMessageCannotReturn(t *testing.T) {
	t.Parallel()
	for _, waitsFirst := range []bool{true, false} {
		d := newAssigned(t)
		p := d.onAppendRegistration("b", 1)
		p.suspect(true)
		p.assign(1)
		job := p.expect(0, 1)
		d.revoke()
		p.ack(job...)
		again := p.receive(1)
		steps := []func(){func() { p.ack(again...) }, func() { p.node.clock.Add(lostAckFor.Milliseconds()) }}
		if waitsFirst {
			slices.Reverse(steps)
		}
		if steps[0](); p.h.CheckSettled() == nil {
			t.Errorf("the ack is confirmed too early (waitsFirst is %v)", waitsFirst)
		}
		steps[1]()
		p.node.check(p.h.CheckSettled())
	}
}

func TestAnOfferIsRevokedAlthoughAnotherQueueDeliveredALaterOne(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	d.first.declare("other")
	p := d.onAppendRegistration("b", 10)
	other := &player{sink: newSink(10), node: p.node, d: &assigned{workers: d.workers, shard: d.first.find("other").t.Shards[0]}}
	var err error
	other.c, err = p.node.find("other").Consume(t.Context(), Subscription{Holder: p.h, Sink: other})
	p.node.check(err)
	p.assign(1)
	running := p.expect(0, 1)
	p.whileAssignedTo(func() {
		d.send(1)
		other.whileAssignedTo(func() { d.first.publish("other", "0") })
		running = append(running, other.receive(1)...)
		p.suspect(false)
		d.revoke()
		expectDelivery(t, d.first.get("q", d.first.holder("idle")), 1, 0)
		d.passed(p.node)
	})
	p.node.check(p.h.Settle(t.Context(), []Lease{running[0].lease, running[1].lease}))
	p.node.check(p.h.CheckSettled())
	seed.Await(t, "a report without the queue", func() bool { return p.node.v.gate.Report(p.node.now(), false).Behind == nil })
}

func TestAQueueLosesItsOffersInOneTransaction(t *testing.T) {
	t.Parallel()
	var cs []deadClaim
	for rec, shard := range []logstore.Shard{1, 2, 1, 2, 3, 3, 3, 3} {
		cs = append(cs, deadClaim{rec: int64(rec), q: &Queue{t: &topic.Topic{Shards: []logstore.Shard{shard}}}})
	}
	got := ""
	for _, chunk := range chunkByQueue(cs, 3) {
		for _, c := range chunk {
			got += fmt.Sprint(c.rec)
		}
		got += ";"
	}
	if want := "02;13;456;7;"; got != want {
		t.Errorf("the transactions are %s, want %s", got, want)
	}
}

// commitUnguarded acknowledges a message in a transaction that has no condition left for its claim.
func (p *player) commitUnguarded(g got) error {
	full := logstore.Txn{If: slices.Repeat([]logstore.Condition{logstore.KeyAbsent("none")}, logstore.MaxConditions)}
	plan := publish.Plan{Txn: full, OnRefusal: publish.RollBack.Always}
	return p.h.commitPlan(p.d.t.Context(), []Lease{g.lease}, &settlement{}, new(publish.WriteBatch), plan)
}

func TestALargeTransactionConflictsWithAConcurrentRevocation(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 1)
	p.suspect(true)
	p.assign(1)
	job, committed := p.expect(0, 1)[0], make(chan error, 1)
	p.whileBusy(func() {
		d.order.Delay()
		go func() { committed <- p.commitUnguarded(job) }()
		seed.Await(t, "the proposal", func() bool { return d.order.Delayed() > 0 })
		d.revoke()
		d.order.Arrive()
		if err := <-committed; !errors.Is(err, logstore.ErrConflict) {
			t.Fatalf("the commit returns %v, want a conflict", err)
		}
		expectDelivery(t, d.first.get("q", d.first.holder("other")), 0, 1)
	})
}

func TestALargeTransactionSettlesOffers(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 2)
	p.assign(2)
	for i, job := range p.expect(0, 2) {
		p.node.check(p.commitUnguarded(job))
		if stored, claims := p.node.stored("q"), p.node.indexRecords(); int(stored) != 1-i || len(claims) != 1-i {
			t.Errorf("after %d commits, %d messages and the claims %+v are left", i+1, stored, claims)
		}
	}
}
