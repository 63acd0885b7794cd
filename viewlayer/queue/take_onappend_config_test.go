package queue

import (
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// plan does what the dispatcher does before it asks the log, and returns the asking. The test's
// node rests and is busy, so only the test asks.
func (p *player) plan() (ask func()) {
	send, _, err := p.c.q.planRequests([]*Consumer{p.c})
	p.node.check(err)
	return func() {
		if send == nil {
			return
		}
		if err := send(p.d.t.Context()); !hasDispatchConfigChanged(err) {
			p.node.check(err)
		}
	}
}

// open plans and sends the mark and the opening, and calls f before one of these four steps.
func (p *player) open(step int, f func()) (isOpen bool) {
	var ask func()
	for i := range 4 {
		if i == step {
			f()
		}
		if i%2 == 0 {
			ask = p.plan()
		} else {
			ask()
		}
	}
	p.d.passed(p.node)
	return p.node.store.IsDispatchConfigOpen(p.d.shard)
}

func TestAReturnThatCrossesTheOpeningKeepsTheDispatchConfigClosed(t *testing.T) {
	t.Parallel()
	// Each takes message 0 out of the queue, and returns how it comes back.
	nack := func(node string, why Why) func(*assigned) func() {
		return func(d *assigned) func() {
			s := d.nodes[node]
			h := s.holder("other")
			g := s.get("q", h)
			return func() { s.check(h.Requeue(d.t.Context(), []Lease{g.lease}, why)) }
		}
	}
	for name, take := range map[string]func(*assigned) func(){
		"a requeue elsewhere":   nack("c", Nacked),
		"a requeue of its own":  nack("b", Nacked),
		"an undelivered return": nack("c", Undelivered),
		"a closed channel": func(d *assigned) func() {
			h := d.first.holder("other")
			d.first.get("q", h)
			return func() { d.first.check(h.Close(d.t.Context(), ChannelClosed)) }
		},
		"a dead node": func(d *assigned) func() {
			d.nodes["c"].get("q", d.nodes["c"].holder("other"))
			dead := d.dead(d.kill("c"))
			return func() { d.first.check(d.first.v.Reap(d.t.Context(), dead)) }
		},
	} {
		for step := range 5 {
			t.Run(fmt.Sprint(name, " before step ", step), func(t *testing.T) {
				t.Parallel()
				d := assignedOn(newCrowd(t))
				d.send(1)
				giveBack := take(d)
				p := d.join("b", 10)
				p.deafen()
				p.whileBusy(func() {
					if isOpen := p.open(step, giveBack); isOpen != (step == 4) {
						t.Fatalf("the desk is open: %v", isOpen)
					} else if isOpen {
						giveBack()
					}
					d.passed(d.first)
					d.expectUndealt()
					p.node.check(p.node.v.awaitLatest(t.Context()))
				})
				p.c.Wake()
				if gs := p.receive(2); gs[0].offset != 0 || gs[1].offset != 1 {
					t.Errorf("the worker gets %+v", gs)
				}
			})
		}
	}
}

// A take of some returned messages writes a new record for the rest.
func TestTheRestOfAReturnKeepsTheDispatchConfigClosed(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t))
	d.send(2)
	holding := d.join("a", 10)
	holding.expect(0, 2)
	d.first.check(holding.c.Cancel(t.Context()))
	p := d.join("b", 10)
	p.whileBusy(func() {
		d.first.check(holding.h.Close(t.Context(), ChannelClosed))
		p.plan()()
		d.first.get("q", d.first.holder("other"))
		if mark, _ := d.first.store.DispatchConfigMark(d.shard); mark != "" || p.open(-1, nil) {
			t.Errorf("the desk is open, or has kept its mark %q", mark)
		}
	})
}

func TestAReturnUnderWayKeepsTheDispatchConfigClosed(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t))
	d.send(1)
	b := d.nodes["b"]
	h := b.holder("other")
	g := b.get("q", h)
	p := d.join("b", 10)
	p.whileBusy(func() {
		d.order.Delay()
		requeuedAt := make(chan error, 1)
		go func() { requeuedAt <- h.Requeue(t.Context(), []Lease{g.lease}, Nacked) }()
		seed.Await(t, "the requeue is on its way", func() bool { return d.order.Delayed() > 0 })
		if p.open(-1, nil) {
			t.Error("the desk is open")
		}
		d.order.Arrive()
		b.check(<-requeuedAt)
	})
}

func TestTheDispatchConfigDoesNotOpenIntoABurstThatTurnsShareOut(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t))
	p, other := d.join("b", 10), d.join("c", 10)
	other.whileBusy(func() {
		other.plan()()
		d.passed(p.node)
		p.whileBusy(func() {
			p.plan()()
			d.send(6)
			d.passed(p.node)
			if p.plan()(); p.node.store.IsDispatchConfigOpen(d.shard) {
				t.Error("the desk opens at once")
			}
			if p.plan()(); !p.node.store.IsDispatchConfigOpen(d.shard) {
				t.Error("the desk stays closed after a rest")
			}
		})
	})
}

func TestAQueueWithAHugeDispatchConfigAsksForNothing(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t), "note", strings.Repeat("x", dispatchConfigMax-100))
	p := d.join("b", 10)
	p.whileBusy(func() {
		if p.open(-1, nil) || p.node.store.Count("deal/") > 0 {
			t.Error("the queue has keys of dealing")
		}
	})
}

func TestASingleNodeRemovesTheDispatchConfigOfItsClusterWithTheQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.MarkDispatchConfig(s.find("q").Topic().Shards[0], "m")}})
	s.check(err)
	_, err = s.v.Delete(t.Context(), "/", "q", "", false, false)
	if n := s.store.Count("deal/"); n > 0 || err != nil {
		t.Errorf("%d keys are left; error %v", n, err)
	}
}
