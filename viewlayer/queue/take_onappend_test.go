package queue

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// assigned is three nodes whose queue "q" is assigned without a rest. A message's body is its offset.
type assigned struct {
	*workers
	shard logstore.Shard
	owner string // of an exclusive queue
	sent  int
}

func newAssigned(t *testing.T, args ...any) *assigned {
	return assignedOn(newCrowd(t).dispatchOnAppend(), args...)
}

// without keeps the timers of one duration from firing while the test runs.
func (c *crowd) without(timer time.Duration) *crowd {
	late, others := make(chan time.Time), c.after
	c.t.Cleanup(func() { close(late) })
	c.after = func(d time.Duration) <-chan time.Time {
		if d == timer {
			return late
		}
		return others(d)
	}
	return c
}

func assignedOn(c *crowd, args ...any) *assigned {
	d := &assigned{workers: &workers{crowd: c, first: c.start("a")}}
	d.first.declare("q", args...)
	if t := d.first.find("q").Topic(); t.Priorities != nil {
		t.PriorityShard(-1) // or the first message would change the topic
	}
	d.start("b")
	d.start("c")
	d.shard = d.first.find("q").Topic().Shards[0]
	return d
}

func (d *assigned) queue(node *stand) *Queue {
	q, err := node.v.Find("/", "q", d.owner)
	node.check(err)
	return q
}

// send publishes n messages in one transaction, with further operations.
func (d *assigned) send(n int, with ...logstore.Op) {
	d.t.Helper()
	var g publish.WriteBatch
	to := []*topic.Topic{d.queue(d.first).Topic()}
	for range n {
		d.first.check(g.Add(to, &message.Published{RoutingKey: []byte("q"), Body: fmt.Append(nil, d.sent)}, d.clock.Load()))
		d.sent++
	}
	d.first.check(g.Commit(d.t.Context(), d.first.store, logstore.Txn{Do: with}))
}

// player is a consumer whose sink can be made to refuse.
type player struct {
	*sink
	d       *assigned
	node    *stand
	h       *Holder
	c       *Consumer
	refuses atomic.Int32 // so many deliveries
}

func (p *player) Deliver(ds []Delivery) int {
	if p.refuses.Load() > 0 {
		p.refuses.Add(-1)
		p.Release(len(ds))
		return 0
	}
	return p.sink.Deliver(ds)
}

func (p *player) IsClosing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// closeSink is the closing of a channel, which precedes the cancel.
func (p *player) closeSink() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}

func (d *assigned) join(node string, prefetch int, change ...func(*Subscription)) *player {
	d.t.Helper()
	p := &player{sink: newSink(prefetch), d: d, node: d.nodes[node]}
	d.passed(p.node)
	p.node.check(p.node.v.awaitLatest(d.t.Context()))
	p.h = p.node.holder("h")
	s := Subscription{Holder: p.h, Sink: p, Preclaim: true}
	for _, f := range change {
		f(&s)
	}
	var err error
	p.c, err = d.queue(p.node).Consume(d.t.Context(), s)
	p.node.check(err)
	return p
}

// onAppendRegistration adds a consumer, and returns when its request stands at an open dispatch config.
func (d *assigned) onAppendRegistration(node string, prefetch int, change ...func(*Subscription)) *player {
	d.t.Helper()
	p := d.join(node, prefetch, change...)
	p.awaitRequest()
	return p
}

func (p *player) asks() bool {
	_, _, asks := p.d.first.store.LookAt(logstore.Registration{Shard: p.d.shard, Name: p.c.reg.key})
	return asks
}

func (p *player) awaitRequest() {
	p.d.t.Helper()
	seed.Await(p.d.t, "a request at an open desk", func() bool {
		p.d.passed(p.d.first)
		return p.asks() && p.d.first.store.IsDispatchConfigOpen(p.d.shard)
	})
}

// whileDealtTo runs f while the consumer's request stands at an open dispatch config, and its node can change
// nothing about that.
func (p *player) whileAssignedTo(f func()) {
	p.d.t.Helper()
	seed.Await(p.d.t, "a request at an open desk", func() (stands bool) {
		p.whileBusy(func() {
			p.d.passed(p.d.first)
			if stands = p.asks() && p.d.first.store.IsDispatchConfigOpen(p.d.shard); stands {
				f()
			}
		})
		return stands
	})
}

// sendDealt is send, and reports whether the transaction has assigned a message. No seat may leave
// meanwhile.
func (d *assigned) sendAssigned(n int) bool {
	sum := func() (all int64) {
		for _, s := range d.first.store.Registrations() {
			count, _, _ := d.first.store.LookAt(s)
			all += count
		}
		return all
	}
	d.passed(d.first)
	before := sum()
	d.send(n)
	return sum() > before
}

// assign publishes n messages, of which the log assigns at least the first to the only consumer.
func (p *player) assign(n int) {
	p.d.t.Helper()
	p.whileAssignedTo(func() {
		if !p.d.sendAssigned(n) {
			p.d.t.Fatal("nothing was dealt")
		}
	})
}

// receive returns the next n deliveries, and any that have come with them.
func (p *player) receive(n int) []got {
	p.d.t.Helper()
	p.await(p.d.t, fmt.Sprint(n, " deliveries"), func() bool { return len(p.got) >= n })
	return p.take()
}

// expect receives the first deliveries of the messages from one offset up to another.
func (p *player) expect(from, to int) []got {
	p.d.t.Helper()
	gs := p.receive(to - from)
	for i, g := range gs {
		expectDelivery(p.d.t, g, int64(from+i), 0)
	}
	return gs
}

func (p *player) ack(gs ...got) {
	p.d.t.Helper()
	for _, g := range gs {
		p.node.check(p.h.Settle(p.d.t.Context(), []Lease{g.lease}))
	}
	p.settled(len(gs))
	p.c.Wake()
}

// deafen keeps the assigned claims of a node on their way, until the node itself looks for them.
func (p *player) deafen() { p.d.ends[p.node.v.node]() }

// whileBusy runs f while the node's dispatcher cannot act, and has nothing on its way to the log.
func (p *player) whileBusy(f func()) {
	p.node.check(p.c.q.taking.lock(p.d.t.Context(), p.node.v))
	defer p.c.q.taking.unlock()
	p.node.check(p.c.q.onAppend.asking.lock(p.d.t.Context(), p.node.v))
	p.c.q.onAppend.asking.unlock()
	f()
}

// expectUndealt publishes a message, and expects that its transaction leaves it waiting.
func (d *assigned) expectUndealt(with ...logstore.Op) {
	d.t.Helper()
	before := len(d.first.indexRecords())
	d.send(1, with...)
	if len(d.first.indexRecords()) > before {
		d.t.Error("the message was dealt")
	}
}

func TestAPublishClaimsItsMessages(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{nil, {argType, "quorum"}, {"x-message-ttl", arrivalGrace}} {
		d := newAssigned(t, args...)
		p := d.onAppendRegistration("b", 100)
		p.whileBusy(func() {
			d.send(3)
			es := d.first.indexRecords()
			if len(es) != 1 || es[0].Node != "b" || es[0].Holder != "h" || !slices.Equal(es[0].Ranges[0], []int64{0, 3}) {
				t.Errorf("with %v the index has %+v", args, es)
			}
		})
		p.ack(p.expect(0, 3)...)
		p.node.check(p.c.Cancel(t.Context()))
		if es, registrations := p.node.indexRecords(), p.node.store.Registrations(); len(es)+len(registrations) > 0 || p.node.stored("q") > 0 {
			t.Errorf("with %v there are left: %v, %v", args, es, registrations)
		}
	}
}

func TestWaitingWorkersShareWhatIsAssigned(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	players := []*player{d.onAppendRegistration("a", 100), d.onAppendRegistration("b", 100), d.onAppendRegistration("b", 100), d.onAppendRegistration("c", 2)}
	for _, p := range players {
		p.awaitRequest()
	}
	for range 4 {
		d.send(1)
	}
	d.send(31)
	for i, want := range []int{11, 11, 11, 2} {
		if n := len(players[i].receive(want)); n != want {
			t.Errorf("worker %d has %d messages, want %d", i, n, want)
		}
	}
}

func TestATakeDoesNotOvertakeAAssignedClaim(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 0)
	p.deafen()
	d.send(3 * requestMax)
	p.expect(0, 3*requestMax)
}

func TestADrainDoesNotOvertakeAAssignedClaim(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 0)
	p.deafen()
	d.send(2)
	p.node.check(p.c.Drain(t.Context()))
	if n := len(p.take()); n != 2 {
		t.Errorf("the drain brings %d messages", n)
	}
	p.whileBusy(func() { d.expectUndealt() })
	p.expect(2, 3)
}

// sharer is a consumer whose channel may have one prefetch for several queues.
type sharer struct {
	Sink
	shares atomic.Bool
}

func (s *sharer) Credit(n int) int {
	if n = s.Reserve(n); n > 0 {
		s.Release(n)
	}
	return n
}

func (s *sharer) SharesPrefetch() bool { return s.shares.Load() }

func TestASharedPrefetchEndsTheDispatchOnAppendWhileItLasts(t *testing.T) {
	t.Parallel()
	d, s := newAssigned(t), new(sharer)
	p := d.onAppendRegistration("b", 10, func(sub *Subscription) { s.Sink, sub.Sink = sub.Sink, s })
	s.shares.Store(true)
	p.c.Wake()
	seed.Await(t, "the seat is gone and the desk closed", func() bool {
		d.passed(d.first)
		_, isTaken, _ := d.first.store.LookAt(logstore.Registration{Shard: d.shard, Name: p.c.reg.key})
		return !isTaken && !d.first.store.IsDispatchConfigOpen(d.shard)
	})
	p.whileBusy(func() { d.expectUndealt() })
	p.expect(0, 1)
	s.shares.Store(false)
	p.c.Wake()
	p.awaitRequest()
}

func TestACancelAwaitsWhatWasAssigned(t *testing.T) {
	t.Parallel()
	for _, refuses := range []int32{0, 1} {
		d := newAssigned(t)
		p := d.onAppendRegistration("b", 10)
		p.deafen()
		p.refuses.Store(refuses)
		d.send(1)
		d.send(1)
		p.node.check(p.c.Cancel(t.Context()))
		d.send(1)
		if n := len(p.take()); n != 2-2*int(refuses) {
			t.Errorf("%d messages were delivered", n)
		}
		d.join("c", 10).expect(2-2*int(refuses), 3)
	}
}

func TestACancelWithoutAMajorityReturnsWhatWasAssigned(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.deafen()
	d.send(2)
	d.passed(p.node)
	d.order.Cut()
	if quickly(t, "the cancel", func() error { return p.c.Cancel(t.Context()) }) == nil {
		t.Error("the cancellation reports no error")
	}
	d.order.Mend()
	p.node.sweepUntilReady("q", 2)
	if gs, registrations := p.take(), p.node.store.Registrations(); len(gs)+len(registrations) > 0 {
		t.Errorf("the cancelled consumer has %v, and the seats are %v", gs, registrations)
	}
	d.join("c", 10).expect(0, 2)
}

// A request that came after the withdrawal would stand for ever.
func TestACancelAwaitsARequestOnItsWay(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 1)
	d.send(1)
	p.node.check(p.h.Settle(t.Context(), []Lease{p.expect(0, 1)[0].lease}))
	seed.Await(t, "no request is on its way", p.c.q.onAppend.asking.tryLock)
	cancelled := make(chan error, 1)
	go func() { cancelled <- p.c.Cancel(t.Context()) }()
	select {
	case <-cancelled:
		t.Fatal("the cancel does not wait")
	case <-time.After(20 * time.Millisecond): // a busy machine only weakens the test
	}
	p.c.q.onAppend.asking.unlock()
	p.node.check(<-cancelled)
}

func TestLaterClaimsFollowARefusedOne(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.refuses.Store(1)
	p.whileBusy(func() {
		d.send(1)
		d.send(2)
		p.node.check(p.node.v.awaitLatest(t.Context()))
	})
	p.expect(0, 3)
}

func TestARefusedClaimComesBeforeThoseOfOtherWorkersOnItsNode(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	full, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("b", 10)
	full.whileAssignedTo(func() {
		full.Reserve(10)
		d.send(2)
		full.node.check(full.node.v.awaitLatest(t.Context()))
		if es := full.node.indexRecords(); len(es) != 2 {
			t.Fatalf("the index has %+v", es)
		}
	})
	other.expect(0, 2)
}

// The other worker may have message 3 already, so it must not get message 2.
func TestAClaimStaysWithItsWorkerBesideOneElsewhere(t *testing.T) {
	t.Parallel()
	for _, requeues := range []bool{false, true} {
		d := assignedOn(newCrowd(t).dispatchOnAppend().without(preclaimFor))
		p, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
		p.awaitRequest()
		d.send(2)
		first := p.expect(0, 1)[0]
		other.expect(1, 2)
		other.whileAssignedTo(func() {
			p.whileAssignedTo(func() {
				d.send(2)
				if requeues {
					p.node.check(p.h.Requeue(t.Context(), []Lease{first.lease}, Nacked))
				} else {
					p.Reserve(9)
				}
				p.node.check(p.node.v.awaitLatest(t.Context()))
				if n := p.c.q.handOverAssigned(); n != 1 {
					t.Fatalf("%d messages stay with the worker", n)
				}
			})
			p.settled(1)
			p.c.Wake()
			if g := p.receive(1)[0]; g.offset != 2 {
				t.Errorf("the worker gets %+v", g)
			}
		})
	}
}

// No client has seen the message, so it is not flagged and waits for no retry.
func TestTheOfferOfALeavingWorkerReturnsUnchanged(t *testing.T) {
	t.Parallel()
	d := newAssigned(t, "x-queue-type", "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", 3_600_000)
	leaving, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
	leaving.whileAssignedTo(func() {
		leaving.closeSink()
		d.send(2)
		other.expect(1, 2)
	})
	other.expect(0, 1)
}

// closesDuringTake is a sink whose channel closes after it has given credit.
type closesDuringTake struct{ *player }

func (s closesDuringTake) Deliver(ds []Delivery) int {
	s.closeSink()
	return s.player.Deliver(ds)
}

func TestATakeThatMeetsAClosingChannelReturnsUnchanged(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"m/60000", "m/1000"} {
		d := newAssigned(t)
		d.send(1)
		other := d.join("c", 1)
		first := other.expect(0, 1)
		d.first.publishExpiring("q", 0, body, body) // more than the credit, so they are not assigned
		p := d.join("b", 1, func(s *Subscription) { s.Sink = closesDuringTake{s.Sink.(*player)} })
		seed.Await(t, "the take", p.IsClosing)
		p.node.check(p.c.Cancel(t.Context()))
		other.node.check(other.node.v.awaitLatest(t.Context()))
		other.ack(first...)
		if g := other.receive(1)[0]; g.offset != 1 || g.redelivered {
			t.Errorf("the other worker gets %+v", g)
		}
	}
}

func TestAClaimThatWaitsInVainGoesToAWorkerElsewhere(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	full, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
	full.whileAssignedTo(func() {
		full.Reserve(10)
		d.send(1)
	})
	other.expect(0, 1)
}

func TestNoClaimIsLeftWaitingForCredit(t *testing.T) {
	t.Parallel()
	for name, find := range map[string]func(*assigned, *player) (n int64, err error){
		"by a cancel": func(d *assigned, p *player) (int64, error) {
			err := p.c.Cancel(d.t.Context())
			return p.node.ready("q"), err
		},
		"by a purge": func(d *assigned, p *player) (int64, error) {
			return p.node.v.Purge(d.t.Context(), "/", "q", "")
		},
		"by the answer to a recall": func(d *assigned, p *player) (int64, error) {
			err := p.node.v.answerRecall(d.t.Context(), logstore.Event{Key: ofTopic(recallPrefix, p.c.q.t.ID) + "b", Value: []byte("x")})
			if errors.Is(err, logstore.ErrConflict) { // nobody has asked
				err = nil
			}
			return p.node.ready("q"), err
		},
		"by a get": func(d *assigned, p *player) (int64, error) {
			p.node.get("q", p.node.holder("other"))
			return 1, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := assignedOn(newCrowd(t).dispatchOnAppend().without(preclaimFor).without(recallWait))
			d.join("c", 1, func(s *Subscription) { s.Sink.Reserve(1) })
			p := d.onAppendRegistration("b", 10)
			p.deafen()
			p.whileAssignedTo(func() {
				p.Reserve(10)
				d.send(1)
				d.passed(p.node)
			})
			if n, err := find(d, p); n != 1 || err != nil {
				t.Errorf("%d messages are found; error %v", n, err)
			}
		})
	}
}

func TestARefusedClaimKeepsItsGrace(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func(*player){"full": func(p *player) { p.Reserve(10) }, "leaving": (*player).closeSink} {
		d := newAssigned(t)
		p, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
		p.whileAssignedTo(func() {
			refuse(p)
			d.first.publishExpiring("q", 0, "m/0")
			if es := d.first.indexRecords(); len(es) != 1 || es[0].Node != "b" {
				t.Fatalf("the index has %+v", es)
			}
		})
		if g := other.receive(1)[0]; g.body != "m/0" || g.redelivered {
			t.Errorf("beside a %s worker, the idle one gets %+v", name, g)
		}
	}
}

func TestAGetFindsWhatHasFoundNoCredit(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.deafen()
	p.whileAssignedTo(func() {
		if g, ok := d.first.tryGet("q", d.first.holder("other")); ok {
			t.Errorf("an empty queue gives %+v", g)
		}
		p.Reserve(10)
		d.send(1)
	})
	expectDelivery(t, p.node.get("q", p.node.holder("other")), 0, 0)
}

func TestAGetTakesWhatIsLeftAtAnOpenDispatchConfig(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"a", "b"} {
		d := newAssigned(t)
		p := d.onAppendRegistration("b", 1)
		p.assign(3)
		first := p.expect(0, 1)
		expectDelivery(t, d.nodes[node].get("q", d.nodes[node].holder("other")), 1, 0)
		p.ack(first...)
		p.expect(2, 3)
	}
}

func TestAMoveAwaitsWhatWasAssigned(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	a, p := withGroups(d.first), d.onAppendRegistration("b", 10)
	moved := make(chan error, 1)
	p.whileAssignedTo(func() {
		d.send(2)
		go func() {
			_, err := a.tryMove(2 * time.Minute)
			moved <- err
		}()
		seed.Await(t, "the move pauses the queue", func() bool { return a.v.IsPaused(p.c.q.Topic()) })
		d.expectUndealt()
	})
	p.ack(p.expect(0, 2)...)
	a.check(<-moved)
	a.expectOffsets(2)
	a.moveBack()
	p.ack(p.expect(2, 3)...)
	p.assign(1)
	p.expect(3, 4)
}

func TestANodeWithAFullDiskDeliversWhatWasAssignedOnceItHasRoom(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	d.first.declare("ballast")
	p := d.onAppendRegistration("b", 2)
	p.whileAssignedTo(func() {
		d.disks["b"].SetCapacity(0)
		for range 8 {
			d.first.publish("ballast", strings.Repeat("x", 300<<10))
		}
		seed.Await(t, "the disk is full", p.node.store.WaitsForSpace)
		if !d.sendAssigned(3) {
			t.Fatal("nothing was dealt")
		}
	})
	expectDelivery(t, d.first.get("q", d.first.holder("other")), 2, 0)
	d.disks["b"].SetCapacity(-1)
	p.ack(p.expect(0, 2)...)
	p.assign(1)
	p.expect(3, 4)
}

func TestWhatFindsNoCreditGoesToAnotherWorker(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.whileBusy(func() {
		p.Reserve(9) // another consumer of its channel has used the credit
		d.send(3)
	})
	p.expect(0, 1)
	d.join("c", 10).expect(1, 3)
}

func TestARequeuedMessageComesBeforeAssignedOnes(t *testing.T) {
	t.Parallel()
	for _, reopens := range []bool{false, true} {
		d := newAssigned(t)
		p := d.onAppendRegistration("b", 10)
		d.send(1)
		first := p.expect(0, 1)[0]
		p.whileBusy(func() {
			dispatchConfig, _ := p.c.q.dispatchConfig()
			p.node.check(p.h.Requeue(t.Context(), []Lease{first.lease}, Nacked))
			if p.node.store.IsDispatchConfigOpen(d.shard) {
				t.Error("the requeue leaves the desk open")
			}
			if reopens { // a node that has not heard of the requeue
				_, err := d.first.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.OpenDispatchConfig(d.shard, dispatchConfig)}})
				d.first.check(err)
			}
			d.send(1)
			p.node.check(p.node.v.awaitLatest(t.Context()))
		})
		gs := p.receive(2)
		expectDelivery(t, gs[0], 0, 1)
		expectDelivery(t, gs[1], 1, 0)
		p.awaitRequest()
	}
}

func TestARequeuedMessageComesBeforeClaimsOnTheirWay(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.assign(1)
	first := p.expect(0, 1)[0]
	p.whileAssignedTo(func() {
		d.send(1)
		p.node.check(p.h.Requeue(t.Context(), []Lease{first.lease}, Nacked))
	})
	gs := p.receive(2)
	expectDelivery(t, gs[0], 0, 1)
	expectDelivery(t, gs[1], 1, 0)
}

func TestWhatFindsNoCreditIsPurgedAndKeepsItsQueue(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"b", "a"} {
		for _, purges := range []bool{true, false} {
			d := assignedOn(newCrowd(t).dispatchOnAppend().without(recallWait))
			p := d.onAppendRegistration("b", 10)
			p.whileBusy(func() {
				p.node.v.follower.reading.Lock()
				p.Reserve(10)
				d.send(1)
			})
			time.AfterFunc(time.Millisecond, p.node.v.follower.reading.Unlock) // the claim is on its way a little longer
			v := d.nodes[node].v
			if purges {
				if n, err := v.Purge(t.Context(), "/", "q", ""); n != 1 || err != nil {
					t.Errorf("node %s purges %d messages; error %v", node, n, err)
				}
			} else if _, err := v.Delete(t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) {
				t.Errorf("node %s deletes the queue as empty: %v", node, err)
			}
		}
	}
}

func TestAQueueIsNotEmptyWhileASilentNodeHasClaims(t *testing.T) {
	t.Parallel()
	for _, messages := range []int{2, 0} {
		t.Run(fmt.Sprint(messages), func(t *testing.T) {
			t.Parallel()
			d := newAssigned(t)
			p := d.onAppendRegistration("b", 10)
			p.whileAssignedTo(func() { // its node cannot answer a recall meanwhile
				if messages > 0 {
					d.send(messages)
				}
				_, err := d.first.v.Delete(t.Context(), "/", "q", "", false, true)
				if isRefused := is[*NotEmptyError](err); isRefused != (messages > 0) || !isRefused && err != nil {
					t.Errorf("if-empty returns %v", err)
				}
			})
		})
	}
}

func TestAClaimThatWasTakenBackIsNotDelivered(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.whileBusy(func() {
		d.send(1)
		d.passed(p.node)
		p.node.check(p.node.v.awaitLatest(t.Context()))
		d.first.check(d.first.v.Reap(t.Context(), d.dead("b", p.node.v.epoch)))
		d.first.get("q", d.first.holder("other"))
		d.passed(p.node)
		if n := p.c.q.handOverAssigned(); n > 0 {
			t.Errorf("%d messages are delivered", n)
		}
	})
}

// The publisher's clock is ahead, so the claim does not look old.
func TestANodeThatStoodStillLooksBeforeItDelivers(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.node.check(p.node.v.Suspend(t.Context(), func() []string { return nil }))
	for _, still := range []int64{0, provisional.StaleAfter.Milliseconds(), 0} {
		p.whileAssignedTo(func() {
			d.send(1)
			p.node.check(p.node.v.awaitLatest(t.Context()))
			p.node.clock.Add(still)
			before := d.order.Len()
			if n, trips := p.c.q.handOverAssigned(), d.order.Len()-before; n != 1 || trips > 0 != (still > 0) {
				t.Errorf("after %d ms, %d messages are delivered with %d round trips", still, n, trips)
			}
		})
	}
}

func TestAAssignedMessageExpires(t *testing.T) {
	t.Parallel()
	d := newAssigned(t, "x-message-ttl", arrivalGrace)
	p := d.onAppendRegistration("b", 10)
	p.node.clock.Add(arrivalGrace)
	d.send(2)
	seed.Await(t, "the messages expire", func() bool { return p.node.v.Stats().Expired == 2 })
	if gs := p.take(); len(gs) > 0 {
		t.Errorf("the worker has %v", gs)
	}
}

func TestTheConsumerTimeoutCountsFromTheDelivery(t *testing.T) {
	t.Parallel()
	d := newAssigned(t, "x-consumer-timeout", 60_000)
	p := d.onAppendRegistration("b", 10)
	p.node.clock.Store(time.Now().Add(time.Hour).UnixMilli())
	d.send(1)
	p.expect(0, 1)
	for _, want := range []int64{0, 1} {
		if _, err := p.node.v.Sweep(t.Context()); err != nil || p.node.v.Stats().TimedOut != want {
			t.Errorf("%d messages have timed out, want %d; error %v", p.node.v.Stats().TimedOut, want, err)
		}
		p.node.clock.Add(60_000)
	}
}

func TestAAssignedClaimOnItsWayIsNoOrphan(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.deafen()
	d.send(2)
	p.node.check(p.node.v.requeueOrphans(t.Context()))
	p.node.check(p.node.v.follower.readIndex())
	p.ack(p.expect(0, 2)...)
	if es := p.node.indexRecords(); len(es) > 0 {
		t.Errorf("the index has %+v", es)
	}
}

func TestAClaimIsDeliveredOnceThoughTheIndexIsReadAgain(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	d.send(1)
	p.expect(0, 1)
	p.node.v.follower.unsure.Store(unsureSince)
	d.send(1)
	p.expect(1, 2)
}

func TestADeadNodeGetsNothingOnceItsClaimsAreBack(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	d.onAppendRegistration("b", 10)
	dead := d.dead(d.kill("b"))
	d.send(2)
	asked := 0 // the node is declared dead in the middle of a round
	for range 2 {
		d.first.check(d.first.v.Reap(t.Context(), func(node string, epoch uint64) bool {
			asked++
			return asked > 1 && dead(node, epoch)
		}))
		if registrations, n := d.first.store.Registrations(), d.first.ready("q"); len(registrations) > 0 == (n > 0) {
			t.Fatalf("%d messages are back, and the seats are %v", n, registrations)
		}
	}
	d.send(1)
	for i, g := range d.join("c", 10).receive(3) {
		expectDelivery(t, g, int64(i), uint32(1-i/2))
	}
}

func TestASuspendedNodeGetsNothingUntilItAsksAgain(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	silent, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
	silent.awaitRequest()
	silent.whileBusy(func() {
		d.passed(d.first)
		d.first.check(d.first.v.Suspend(t.Context(), func() []string { return []string{"b"} }))
		d.send(4)
		other.expect(0, 4)
	})
	silent.awaitRequest()
}

func TestANodeThatLagsAsksAgainOnlyWhenItHasCaughtUp(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	slow, other := d.onAppendRegistration("b", 10), d.onAppendRegistration("c", 10)
	slow.awaitRequest()
	suspend := func(at *stand, nodes ...string) {
		d.passed(at)
		at.check(at.v.Suspend(t.Context(), func() []string { return nodes }))
	}
	suspend(slow.node, "b")
	slow.whileBusy(func() {}) // a dispatch that began before the node lagged may still ask
	suspend(d.first, "b")
	d.passed(slow.node)
	slow.whileBusy(func() {
		served, err := slow.c.q.request(t.Context())
		if slow.node.check(err); served || slow.asks() {
			t.Error("the node relies on dealing")
		}
		d.send(4)
		other.expect(0, 4)
	})
	suspend(slow.node)
	slow.c.Wake()
	slow.awaitRequest()
}

func TestAWorkerWithoutARegistrationClosesTheDispatchConfig(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	seated := d.onAppendRegistration("b", 0)
	other := d.join("c", 0, func(s *Subscription) { s.wants = func(int) int { return takeMax } })
	for range 20 {
		d.passed(seated.node)
		d.passed(other.node)
		d.send(1)
		if d.first.store.IsDispatchConfigOpen(d.shard) {
			t.Fatal("the desk is open")
		}
	}
	other.node.check(other.c.Cancel(t.Context()))
	seated.awaitRequest()
}

func TestDispatchOnAppendEndsAtOnce(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*assigned) []logstore.Op{
		"at a pause": func(d *assigned) []logstore.Op {
			d.first.check(d.first.find("q").Pause(d.t.Context()))
			return nil
		},
		"when the topic changes": func(d *assigned) []logstore.Op {
			d.first.set("q", topic.ConfigAckPolicy, "retain")
			return nil
		},
		"when a consumer comes": func(d *assigned) []logstore.Op {
			_, err := d.first.find("q").register(d.t.Context(), false, 0)
			d.first.check(err)
			return nil
		},
		"in a Kafka transaction": func(d *assigned) []logstore.Op {
			var txn logstore.Txn
			d.first.check(partition.Open(d.first.store, &txn, d.shard, 7))
			return txn.Do
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newAssigned(t)
			p := d.onAppendRegistration("b", 10)
			p.whileBusy(func() { d.expectUndealt(end(d)...) })
		})
	}
}

func TestSomeQueuesAreNotAssigned(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{
		{"x-max-length", 1000}, {"x-single-active-consumer", true}, {"x-max-priority", 2}, {"x-requeue", "tail"}, {"x-partitions", 2},
		{"x-message-ttl", 0},
	} {
		d := newAssigned(t, args...)
		p := d.join("b", 10)
		d.send(1)
		p.receive(1)
		p.node.check(p.c.Cancel(t.Context()))
		if n := p.node.store.Count("deal/"); n > 0 || p.c.q.onAppend.table != nil {
			t.Errorf("with %v there are %d keys, or there was a seat", args, n)
		}
	}
}

func TestConsumersWithPrioritiesAreNotAssignedTo(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	d.onAppendRegistration("b", 10)
	first := d.join("b", 10, func(s *Subscription) { s.Arguments = table("x-priority", 5) })
	for i := range 6 {
		d.send(1)
		first.expect(i, i+1)
	}
}

func TestOnlyACalmQueueIsAssigned(t *testing.T) {
	t.Parallel()
	c, rested := newCrowd(t), make(chan time.Time)
	c.rested = rested
	d := assignedOn(c)
	p := d.join("b", 10)
	d.send(1)
	p.expect(0, 1)
	if n := p.node.store.Count("deal/"); n > 0 {
		t.Errorf("a new consumer has made %d keys", n)
	}
	close(rested)
	p.awaitRequest()
}

func TestDispatchOnAppendLeavesNothingOfADeletedQueue(t *testing.T) {
	t.Parallel()
	d := newAssigned(t)
	p := d.onAppendRegistration("b", 10)
	p.whileBusy(func() {
		d.send(2)
		_, err := d.first.v.Delete(t.Context(), "/", "q", "", false, false)
		d.first.check(err)
		d.passed(p.node)
	})
	seed.Await(t, "the keys and claims are gone", func() bool {
		_, err := p.node.v.Sweep(t.Context())
		p.node.check(err)
		return p.node.store.Count("deal/") == 0 && len(p.node.indexRecords()) == 0
	})
}

// One worker gets each message in its turn, while messages keep coming and dispatch on append begins and ends.
func TestDispatchOnAppendKeepsTheOrder(t *testing.T) {
	t.Parallel()
	for _, prefetch := range []int{1, 5} {
		random, d := seed.Rand(t), newAssigned(t)
		p := d.onAppendRegistration("b", prefetch)
		for next := 0; next < 300; {
			if random.IntN(8) == 0 {
				p.refuses.Store(1)
			}
			if next == d.sent && (next == 0 || random.IntN(3) > 0) {
				p.assign(1 + random.IntN(2))
			}
			for next == d.sent || random.IntN(4) == 0 {
				d.send(1 + random.IntN(2))
			}
			gs := p.expect(next, next+1)
			switch random.IntN(12) {
			case 0:
				p.node.check(p.c.Cancel(t.Context()))
				gs = append(gs, p.expect(next+len(gs), next+len(gs))...)
				p.ack(gs...)
				p = d.join(string(rune('a'+random.IntN(3))), prefetch)
			case 1:
				p.node.check(p.node.v.requeueOrphans(t.Context()))
				p.ack(gs...)
			case 2:
				if prefetch == 1 {
					p.node.check(p.h.Requeue(t.Context(), []Lease{gs[0].lease}, Nacked))
					p.settled(1)
					p.c.Wake()
					d.send(1)
					gs = p.receive(1)
					expectDelivery(t, gs[0], int64(next), 1)
				}
				fallthrough
			default:
				p.ack(gs...)
			}
			next += len(gs)
		}
	}
}

// Workers come, go, requeue and die on all nodes. No message has two holders, is lost, or comes
// again without saying so.
func TestRandomHistoriesOfAssignedQueuesKeepEachMessageOnce(t *testing.T) {
	t.Parallel()
	random, d := seed.Rand(t), newAssigned(t)
	players, holding := make([]*player, 4), make([][]got, 4)
	nodeOf := func(i int) string { return []string{"a", "b", "c", "c"}[i] }
	holder, wasOut, acked := map[int64]int{}, map[int64]bool{}, map[int64]bool{}
	collect := func(i int) {
		for _, g := range players[i].take() {
			if _, isHeld := holder[g.offset]; isHeld || acked[g.offset] || wasOut[g.offset] && !g.redelivered || g.body != strconv.FormatInt(g.offset, 10) {
				t.Fatalf("worker %d got %+v; held %v, acknowledged %v", i, g, isHeld, acked[g.offset])
			}
			holder[g.offset], wasOut[g.offset], holding[i] = i, true, append(holding[i], g)
		}
	}
	release := func(i int) (gs []got) {
		collect(i)
		for _, g := range holding[i] {
			delete(holder, g.offset)
		}
		gs, holding[i] = holding[i], nil
		return gs
	}
	ack := func(i int) {
		gs := release(i)
		for _, g := range gs {
			acked[g.offset] = true
		}
		players[i].ack(gs...)
	}
	for i := range players {
		players[i] = d.onAppendRegistration(nodeOf(i), 1+10*i)
	}
	ackAll := func() {
		seed.Await(t, "all messages are acknowledged", func() bool {
			for i := range players {
				ack(i)
			}
			return len(acked) == d.sent
		})
	}
	for step := range 600 {
		if step%60 == 0 {
			// A node that has found itself lagging asks for nothing until its next look.
			d.first.check(d.first.v.Suspend(t.Context(), func() []string { return nil }))
			seed.Await(t, "dealing begins again", func() bool {
				ackAll()
				return d.sendAssigned(1)
			})
		}
		i := random.IntN(len(players))
		switch p, k := players[i], random.IntN(100); {
		case k < 40:
			d.send(1 + random.IntN(3))
		case k < 85:
			ack(i)
		case k < 88:
			p.refuses.Store(1)
		case k < 93:
			for _, g := range release(i) {
				p.node.check(p.h.Requeue(t.Context(), []Lease{g.lease}, Nacked))
				p.settled(1)
			}
			p.c.Wake()
		case k < 95:
			d.first.check(d.first.v.Suspend(t.Context(), func() []string { return []string{nodeOf(i)} }))
		case k < 99:
			p.node.check(p.c.Cancel(t.Context()))
			release(i)
			p.node.check(p.h.Close(t.Context(), ChannelClosed))
			players[i] = d.join(nodeOf(i), 1+10*i)
		default:
			var dead func(string, uint64) bool
			players[1].whileBusy(func() { dead = d.dead(d.kill("b")) }) // the test's order fences no epoch
			players[1].closeSink()
			release(1)
			d.send(2)
			d.first.check(d.first.v.Reap(t.Context(), dead))
			d.start("b")
			players[1] = d.join("b", 11)
		}
		for i := range players {
			collect(i)
		}
	}
	ackAll()
	if d.passed(d.first); d.first.stored("q") > 0 || len(d.first.indexRecords()) > 0 {
		t.Errorf("%d messages are left, and the index has %+v", d.first.stored("q"), d.first.indexRecords())
	}
}

// newReplies is newDealt for an exclusive queue of node "a", with a no-ack consumer.
func newReplies(t *testing.T, args ...any) (*assigned, *player) {
	d := newExclusive(t, args...)
	return d, d.onAppendRegistration("a", 0, func(s *Subscription) { s.NoAck = true })
}

func newExclusive(t *testing.T, args ...any) *assigned {
	c := newCrowd(t).dispatchOnAppend().without(autoAckDelay)
	d := &assigned{workers: &workers{crowd: c, first: c.start("a")}, owner: "connection"}
	_, err := d.first.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "q", Exclusive: true, Owner: d.owner, Arguments: table(args...)})
	d.first.check(err)
	d.shard = d.queue(d.first).Topic().Shards[0]
	return d
}

func TestRepliesAreAssignedAndNeedNoAck(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*assigned, *player){
		"time passes":          func(d *assigned, p *player) { p.node.check(p.node.v.autoAcks.settle(d.t.Context())) },
		"the consumer cancels": func(d *assigned, p *player) { p.node.check(p.c.Cancel(d.t.Context())) },
		"its channel closes first": func(d *assigned, p *player) {
			p.node.check(p.h.Close(d.t.Context(), ChannelClosed))
			p.node.check(p.c.Cancel(d.t.Context()))
		},
		"the queue is deleted": func(d *assigned, p *player) {
			_, err := p.node.v.Delete(d.t.Context(), "/", "q", d.owner, false, false)
			p.node.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d, p := newReplies(t)
			d.send(2)
			if gs := p.expect(0, 2); gs[0].lease != (Lease{}) || len(p.node.indexRecords()) != 1 {
				t.Errorf("got %+v, and the index has %+v", gs, p.node.indexRecords())
			}
			p.whileBusy(func() {}) // the delivery is complete
			end(d, p)
			live, _ := p.node.store.Live(d.shard) // a deleted queue has none
			if f := p.node.v.Stats(); live > 0 || f.Settled != 2 || f.Returned > 0 || len(p.node.indexRecords()) > 0 {
				t.Errorf("%d messages are left; figures %+v, index %+v", live, f, p.node.indexRecords())
			}
		})
	}
}

func TestARefusedReplyIsNotSettled(t *testing.T) {
	t.Parallel()
	d, p := newReplies(t)
	p.refuses.Store(1)
	d.send(2)
	p.expect(0, 2)
}

func TestWhatWasAssignedWithoutAcksDoesNotComeAgain(t *testing.T) {
	t.Parallel()
	d, p := newReplies(t, "x-consumer-timeout", 1)
	p.assign(2)
	p.expect(0, 2)
	p.whileBusy(func() { p.node.clock.Add(2) })
	if _, err := p.node.v.Sweep(t.Context()); err != nil || p.node.v.Stats().Returned > 0 {
		t.Errorf("the figures are %+v; error %v", p.node.v.Stats(), err)
	}
	if _, err := d.first.v.Delete(t.Context(), "/", "q", d.owner, false, true); err != nil || p.node.v.Stats().Settled != 2 {
		t.Errorf("the figures are %+v; if-empty returns %v", p.node.v.Stats(), err)
	}
}

func TestAnIDIsFreeOnceItsMessageIsDeliveredWithoutAcks(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t).dispatchOnAppend().without(autoAckDelay), argDedup, true, argCacheTTL, 1)
	p := d.join("a", 0, func(s *Subscription) { s.NoAck = true })
	for range 20 { // a seat would stand after the first few
		d.first.clock.Add(2)
		d.first.publishIDs("q", "id")
		if d.first.v.Stats().Duplicates > 0 {
			t.Fatal("a message is dropped, although the earlier one with its id has left the queue")
		}
		p.receive(1)
		p.whileBusy(func() {})
	}
}

func TestNoAckIsAtMostOnceWhenTheNodeDies(t *testing.T) {
	t.Parallel()
	d := assignedOn(newCrowd(t).dispatchOnAppend().without(autoAckDelay))
	p := d.join("b", 0, func(s *Subscription) { s.NoAck = true })
	for i := range 20 { // a seat would stand after the first few
		d.send(1)
		p.expect(i, i+1)
	}
	var dead func(string, uint64) bool
	p.whileBusy(func() { dead = d.dead(d.kill("b")) })
	d.send(1)
	d.first.check(d.first.v.Reap(t.Context(), dead))
	expectDelivery(t, d.first.get("q", d.first.holder("other")), 20, 0)
}

func TestDeliveredRepliesAreNotCounted(t *testing.T) {
	t.Parallel()
	d, p := newReplies(t)
	p.assign(2)
	p.expect(0, 2)
	p.whileBusy(func() {}) // the delivery is complete
	census, err := p.node.v.Census(t.Context())
	p.node.check(err)
	u, err := d.queue(p.node).Unsettled(t.Context())
	p.node.check(err)
	if depth, out := census.Of(p.c.q.Topic()), p.node.v.Stats().Out; depth.Messages()+u.Unacknowledged()+out > 0 {
		t.Errorf("the census has %+v, the survey %q, and the node %d", depth, u, out)
	}
}

func TestRepliesAreNotAssignedWhereALateSettlementWouldShow(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{{argDedup, true}, {"x-ack-policy", "retain"}} {
		if d := newExclusive(t, args...); d.queue(d.first).mayAssignWithoutAcks() {
			t.Errorf("they are dealt with %v", args)
		}
	}
}
