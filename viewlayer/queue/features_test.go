package queue

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue with random arguments goes through a random history. After each step, deliveries, counts
// and the place of every message are those of the featureModel. The power fails between steps, and
// on a copy of the disk also in the middle of steps.
func TestRandomFeaturesMatchTheModel(t *testing.T) {
	t.Parallel()
	for _, n := range seed.Draw(16) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			seed.Tell(t, n)
			h := newFeatureHistory(t, rand.New(rand.NewPCG(n, 0)))
			for range 120 {
				h.step()
			}
		})
	}
}

// featureHistory does the same to queue "q" and to its model.
type featureHistory struct {
	*stand
	r       *rand.Rand
	m       *featureModel
	disk    *vfs.Mem
	holders [2]*Holder
	expirer *Expirer
	retrier *Retrier
	delays  *delay.Scheduler
	order   int64

	// The disk is copied when the view has read the clock this many more times.
	copyIn atomic.Int64
	copies sync.Map // of *vfs.Mem
}

func newFeatureHistory(t *testing.T, r *rand.Rand) *featureHistory {
	h := &featureHistory{stand: &stand{t: t}, r: r, m: &featureModel{features: randomFeatures(r), now: 1_700_000_000_000}}
	t.Logf("%+v", h.m.features)
	h.clock.Store(h.m.now)
	h.start(vfs.NewMem())
	t.Cleanup(func() { h.check(h.store.Close()) })
	return h
}

func (h *featureHistory) openStore(disk *vfs.Mem) *logstore.Store {
	store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, SegmentBytes: 1 << 18, Memory: scarceMemory()})
	h.check(err)
	return store
}

func (h *featureHistory) start(disk *vfs.Mem) {
	h.disk, h.store = disk, h.openStore(disk)
	h.topics, h.v = h.open("n1", func(o *Options) { o.Now, o.Logger = h.nowAndCopy, nil })
	h.declare("q", h.m.arguments()...)
	// Trims in the background would make the history depend on the scheduler.
	h.v.states.of(h.find("q").t).trimsDue.Add(1)
	h.holders, h.expirer, h.retrier = [2]*Holder{h.holder("0"), h.holder("1")}, h.v.NewExpirer(), h.v.NewRetrier()
	h.startDelays()
}

func (h *featureHistory) nowAndCopy() time.Time {
	if h.copyIn.Add(-1) == 0 && commitDurable(h.store) == nil {
		h.copies.Store(h.disk.Snapshot(), nil)
	}
	return h.now()
}

func (h *featureHistory) step() {
	before := h.m.places()
	h.copyIn.Store(h.r.Int64N(60))
	oneOf(h.r, h.publish, h.publish, h.publish, h.get, h.consume, h.consume, h.settle, h.settle, h.transact, h.wait, h.wait, h.upset,
		h.publishDelayed, h.releaseDelayed, h.changePolicy)()
	between := h.m.places()
	h.check(commitDurable(h.store))
	h.learnTail()
	if h.m.tidy(); h.r.IntN(2) == 0 {
		h.ready("q")
	} else {
		h.expireAfter(h.expirer, 0)
	}
	h.check(commitDurable(h.store))
	after := h.m.places()
	h.expectPlaces(h.store, after)
	h.expectWaiting(int64(len(h.m.ready())), int64(len(h.m.in(stageDelayed))))
	if n := h.delays.Stats().Waiting; n != int64(len(h.m.scheduled)) {
		h.t.Fatalf("the delayed exchange holds %d messages, want %d", n, len(h.m.scheduled))
	}
	for disk := range h.copies.Range {
		store := h.openStore(disk.(*vfs.Mem).Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}))
		h.expectPlaces(store, before, between, after)
		h.check(store.Close())
		h.copies.Delete(disk)
	}
}

// changePolicy changes the ack policy or sweeps. Neither may change anything that the model knows.
func (h *featureHistory) changePolicy() {
	if h.m.changesPolicy && h.r.IntN(3) > 0 {
		h.set("q", topic.ConfigAckPolicy, oneOf(h.r, "delete", "until-read", "retain"))
	} else {
		h.sweepSettled(keepForEver)
	}
}

// eachStored calls f for the unsettled messages of the queue, of its parked letters and of the
// target.
func (h *featureHistory) eachStored(store *logstore.Store, f func(place string, it *item)) {
	shards := map[string][]logstore.Shard{}
	for _, name := range []string{"q", "dead"} {
		if t, err := topic.Open(topic.Options{Store: store}).Find("/", name); err == nil {
			shards[name] = t.Shards
		}
	}
	if sh, ok := h.v.deadLetters.parkedShard(h.find("q").t); ok {
		shards["parked"] = []logstore.Shard{sh}
	}
	queue, err := topic.Open(topic.Options{Store: store}).Find("/", "q")
	h.check(err)
	backlogs, err := (&View{store: store, index: h.v.index}).unsettled(h.t.Context(), queue)
	h.check(err)
	var reader finder
	for place, some := range shards {
		for part, sh := range some {
			for it, err := range reader.between(store, sh, 0, maxOffset) {
				h.check(err)
				if place != "q" || !queue.MayHoldSettled() || backlogs[queue.ID][part].covers(it.offset) {
					f(place, it)
				}
			}
		}
	}
}

// expectPlaces checks that each message is stored at most once, and as one of the states has it.
func (h *featureHistory) expectPlaces(store *logstore.Store, states ...map[string]string) {
	found := map[string]string{}
	h.eachStored(store, func(place string, it *item) {
		for headers := it.rec.Headers(); headers.Next(); {
			if header := headers.Header(); string(header.Key) == "x-last-death-reason" {
				place += " " + string(header.Value)
			}
		}
		found[string(it.rec.Value)] += place
	})
	all := maps.Clone(found)
	maps.Copy(all, states[0])
	for body := range all {
		if !slices.ContainsFunc(states, func(s map[string]string) bool { return s[body] == found[body] }) {
			h.t.Fatalf("message %s is in %q, and in %q in the first of %d states", body, found[body], states[0][body], len(states))
		}
	}
}

// learnTail orders the messages that have just gone to the tail. Their order is not promised.
func (h *featureHistory) learnTail() {
	moved := slices.DeleteFunc(h.m.in(stageFresh), func(x *featureMessage) bool { return x.order != 0 })
	if len(moved) == 0 {
		return
	}
	h.eachStored(h.store, func(_ string, it *item) {
		if i := slices.IndexFunc(moved, func(x *featureMessage) bool { return x.body == string(it.rec.Value) }); i >= 0 {
			h.order++
			moved[i].order = h.order
		}
	})
}

// newMessage makes a message with a random id, size, priority and expiration.
func (h *featureHistory) newMessage() (*featureMessage, message.Properties) {
	h.order++
	x := &featureMessage{body: fmt.Sprint(h.order, strings.Repeat(".", h.r.IntN(30))), stage: stageFresh, order: h.order, deadline: never}
	x.id = fmt.Sprint(h.r.IntN(40))
	p := message.Properties{Flags: message.FlagPriority | message.FlagMessageID, MessageID: []byte(x.id), Priority: oneOf[uint8](h.r, 0, 0, 1, 9)}
	if x.priority = int(p.Priority); !h.m.quorum {
		x.priority = min(x.priority, h.m.maxPriority)
	}
	if ms := 1 + h.r.Int64N(10_000); ms < 3000 {
		p.Flags, p.Expiration, x.deadline = p.Flags|message.FlagExpiration, fmt.Append(nil, ms), h.m.now+ms
	}
	if h.m.ttl > 0 {
		x.deadline = min(x.deadline, h.m.now+int64(h.m.ttl))
	}
	return x, p
}

// collect makes n messages for the queue.
func (h *featureHistory) collect(n int) (g *publish.WriteBatch, xs []*featureMessage) {
	g = &publish.WriteBatch{Gate: h.v}
	for range n {
		x, p := h.newMessage()
		properties, err := p.AppendTo(nil)
		h.check(err)
		h.check(g.Add([]*topic.Topic{h.find("q").t}, &message.Published{Properties: properties, Body: []byte(x.body)}, h.m.now))
		xs = append(xs, x)
	}
	return g, xs
}

func (h *featureHistory) publish() {
	g, xs := h.collect(1 + h.r.IntN(7))
	h.t.Log("publish up to", h.order)
	h.check(g.Commit(h.t.Context(), h.store, logstore.Txn{}))
	for i, x := range xs {
		if refused := h.m.publish(x); refused != (maps.Collect(g.Refusals())[i] != nil) {
			h.t.Fatalf("%v were refused; the model says %v of number %d", maps.Collect(g.Refusals()), refused, i)
		}
	}
}

func (h *featureHistory) expectDelivered(gs []got, want []*featureMessage) {
	if len(gs) != len(want) {
		h.t.Fatalf("got %v, want %d messages", gs, len(want))
	}
	for i, x := range want {
		if g := gs[i]; g.body != x.body || g.acquired != x.acquired || g.failed != x.failed || x.acquired > 0 && !g.redelivered {
			h.t.Fatalf("got %+v, want %+v", g, x)
		}
		x.lease = gs[i].lease
	}
}

func (h *featureHistory) get() {
	h.t.Log("get")
	var gs []got
	if g, ok := h.tryGet("q", h.holders[0]); ok {
		gs = append(gs, g)
	}
	h.expectDelivered(gs, h.m.take(0, 1))
}

// consume has two consumers get credit at the same moment. The second has the higher priority.
func (h *featureHistory) consume() {
	h.t.Log("consume")
	var sinks [2]*sink
	var consumers [2]*Consumer
	for i := range sinks {
		sinks[i] = newSink(1 + h.r.IntN(4))
		sinks[i].out = sinks[i].prefetch
		c, err := h.find("q").Consume(h.t.Context(), Subscription{Holder: h.holders[i], Sink: sinks[i], Arguments: table("x-priority", i)})
		h.check(err)
		consumers[i] = c
	}
	served := []int{1, 0}
	if h.m.singleActive && h.m.quorum {
		served = []int{1}
	} else if h.m.singleActive {
		served = []int{0}
	}
	h.check(consumers[0].q.taking.lock(h.t.Context(), h.v))
	for _, i := range []int{0, 1} {
		sinks[i].settled(sinks[i].prefetch)
	}
	consumers[0].q.taking.unlock()
	consumers[0].Wake()
	var want [2][]*featureMessage
	for _, i := range served {
		want[i] = h.m.take(i, sinks[i].prefetch)
		sinks[i].await(h.t, "its messages", func() bool { return len(sinks[i].got) >= len(want[i]) })
	}
	for _, i := range []int{1 - served[0], served[0]} { // the active one last, or the other would take over
		h.check(consumers[i].Cancel(h.t.Context()))
		h.expectDelivered(sinks[i].take(), want[i])
	}
	// The dispatcher may trim once more after the last cancel, which must not meet the next step.
	q := consumers[0].q
	seed.Await(h.t, "the dispatcher to end", func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return !q.running
	})
}

// someHeld chooses among the messages of a holder.
func (h *featureHistory) someHeld(holder int) (xs []*featureMessage, leases []Lease) {
	for _, x := range h.m.in(stageHeld) {
		if x.holder == holder && h.r.IntN(4) > 0 {
			xs, leases = append(xs, x), append(leases, x.lease)
		}
	}
	return xs, leases
}

func (h *featureHistory) settle() {
	i, how := h.r.IntN(2), oneOf(h.r, "ack", "discard", "requeue", "requeue")
	xs, leases := h.someHeld(i)
	h.t.Log(how, len(xs))
	end := func(x *featureMessage) { x.stage = stageGone }
	switch why := oneOf(h.r, Nacked, Rejected, ConnectionLost); how {
	case "ack":
		h.check(h.holders[i].Settle(h.t.Context(), leases))
	case "discard":
		h.check(h.holders[i].Discard(h.t.Context(), leases))
		end = func(x *featureMessage) { h.m.kill(x, "rejected") }
	default:
		h.check(h.holders[i].Requeue(h.t.Context(), leases, why))
		end = func(x *featureMessage) { h.m.requeue(x, why) }
	}
	for _, x := range xs {
		end(x)
	}
}

func (h *featureHistory) transact() {
	holder := h.r.IntN(2)
	held, leases := h.someHeld(holder)
	acks := h.r.IntN(len(held) + 1)
	g, published := h.collect(h.r.IntN(3))
	h.t.Log("transaction up to", h.order)
	err := h.holders[holder].Commit(h.t.Context(), leases[:acks], leases[acks:], g)
	for _, x := range held {
		x.isSettling = true
		defer func() { x.isSettling = false }()
	}
	if before := h.m.messages; slices.ContainsFunc(published, h.m.publish) {
		h.m.messages = before
		if !errors.As(err, new(*publish.OverflowError)) {
			h.t.Fatalf("a transaction without room: %v", err)
		}
		return
	}
	h.check(err)
	for i, x := range held {
		if x.stage = stageGone; i >= acks {
			h.m.kill(x, "rejected")
		}
	}
}

func (h *featureHistory) wait() {
	h.m.pass(h.r.Int64N(900))
	h.t.Log("wait until", h.m.now)
	h.clock.Store(h.m.now)
	_, err := h.v.Sweep(h.t.Context())
	h.check(err)
	h.retryAfter(h.retrier, 0)
	if h.r.IntN(3) == 0 {
		_, err = h.v.NewIDSweeper().Round(h.t.Context())
		h.check(err)
	}
}

// upset purges the queue, closes a holder, declares the target or cuts the power.
func (h *featureHistory) upset() {
	what := oneOf(h.r, "purge", "close", "target", "target", "crash", "crash")
	switch h.t.Log(what); what {
	case "purge":
		_, err := h.v.Purge(h.t.Context(), "/", "q", "")
		h.check(err)
		for _, x := range h.m.in(stageRequeued, stageFresh, stageDelayed) {
			x.stage = stageGone
		}
	case "close":
		i, why := h.r.IntN(2), oneOf(h.r, ChannelClosed, ConnectionLost)
		h.check(h.holders[i].Close(h.t.Context(), why))
		h.holders[i] = h.holder(fmt.Sprint(i))
		for _, x := range h.m.in(stageHeld) {
			if x.holder == i {
				h.m.requeue(x, why)
			}
		}
	case "target":
		h.declare("dead")
		h.expireAfter(h.v.NewExpirer(), 0)
		h.m.hasTarget = true
		for _, x := range h.m.in(stageParked) {
			x.stage = stageDead
		}
	default:
		disk := h.disk.Snapshot().Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})
		h.check(h.store.Close())
		h.start(disk)
		for _, x := range h.m.in(stageHeld) {
			h.m.requeue(x, NodeLost)
		}
	}
}
