package history

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// A fault excuses only the node that it hurts, until that node confirms a write again. The other
// nodes are excused only where the manual says that they refuse writes.

const (
	// stallLimit is how long a node holds its writes at least while the others elect a leader.
	stallLimit = 10 * time.Second
	// probeLimit is how long a probe waits for its confirm.
	probeLimit = 2 * time.Second
	// followingTime is how long a node's connections and queues take to follow its log.
	followingTime = time.Second
	// fastAfter is how many deliveries a worker must answer before its node claims ahead for it.
	fastAfter = 16
)

// harm is what the faults have done to one node.
type harm struct {
	excuses            // for being declared gone
	troubles []*period // under mu
	skews    []*period // of its clock, under mu
	hasLed   atomic.Bool
}

// confirms reports whether a node confirms a write within probeLimit.
func (w *world) confirms(b *harness.Broker) bool {
	return nil == within(probeLimit, func(ctx context.Context) error {
		v := w.operator(ctx)
		v.node = b
		return probes["AMQP"](v)
	})
}

// endAfterConfirm ends a period once a node has confirmed a write. It returns at once.
func (w *world) endAfterConfirm(b *harness.Broker, p *period) {
	go func() {
		for !w.confirms(b) { // heal judges how long that takes
			time.Sleep(followingTime)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		p.until = time.Now().Add(followingTime)
	}()
}

// trouble is called when a fault begins to hurt a node, and its result when the fault is over.
func (w *world) trouble(b *harness.Broker) (end func()) {
	p := w.begin(&w.hurt[b].troubles)
	return func() { w.endAfterConfirm(b, p) }
}

// wasTroubled reports whether a node has had a fault since a time. The caller holds mu.
func (w *world) wasTroubled(b *harness.Broker, since time.Time) bool {
	return anyOverlaps(w.hurt[b].troubles, since, time.Now())
}

// mayHaveRefused reports whether a node may have given up a write since a time: for a fault of its
// own, for want of a majority, or after a long election. The caller holds mu.
func (w *world) mayHaveRefused(b *harness.Broker, since time.Time) bool {
	others := 0
	for _, other := range w.cluster.Nodes {
		if other != b && w.wasTroubled(other, since) {
			others++
		}
	}
	return w.wasTroubled(b, since) || others > w.nodes/2 || others > 0 && time.Since(since) >= stallLimit
}

// wasSkewed reports whether any clock has been wrong since a time. That excuses what any node may
// do, such as expiring a message or forgetting its id. The caller holds mu.
func (w *world) wasSkewed(since time.Time) bool {
	return slices.ContainsFunc(w.cluster.Nodes, func(b *harness.Broker) bool { return anyOverlaps(w.hurt[b].skews, since, time.Now()) })
}

// mayBeEarly reports whether a wrong clock has timed a delay that a visit began at a time. Only the
// visit's node and the leader time it. The caller holds mu.
func (v *visit) mayBeEarly(since time.Time) bool {
	return slices.ContainsFunc(v.cluster.Nodes, func(b *harness.Broker) bool {
		h := v.hurt[b]
		return (b == v.node || v.roams.Load() || h.hasLed.Load()) && anyOverlaps(h.skews, since, time.Now())
	})
}

// wasUnhealed reports whether the cluster has had any fault since a time, or had not healed from
// one. That alone excuses no delivery. The caller holds mu.
func (w *world) wasUnhealed(since time.Time) bool { return anyOverlaps(w.unhealed, since, time.Now()) }

// prolongUnhealed gives the faults more time that had not healed at a moment.
func (w *world) prolongUnhealed(at time.Time, by time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.unhealed {
		if p.until.After(at.Add(followingTime)) {
			p.until = p.until.Add(by)
		}
	}
}

// noteHealing is called when the cluster has healed. The caller holds mu.
func (w *world) noteHealing() {
	soon := time.Now().Add(followingTime)
	for _, p := range w.unhealed {
		if p.until.After(soon) {
			p.until = soon
		}
	}
}

// mayBeDropped reports whether the broker may have ended a visit's connection since a time, and
// taken back the deliveries that the client still has in its buffer. The caller holds mu.
func (v *visit) mayBeDropped(since time.Time) bool {
	return v.ctx.Err() != nil || v.user == restricted || v.isLossy || v.mayHaveRefused(v.node, since)
}

// noteTaking notes that a visit competes for its queue. The result is called when it has ended.
func (v *visit) noteTaking() (end func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.taking, v.flow.takers = &period{from: time.Now()}, append(v.flow.takers, v)
	return func() {
		lingers := followingTime
		if v.isLossy || v.kind.hasLocks {
			lingers = lastBytes
		}
		time.AfterFunc(lingers, v.endTaking)
	}
}

// endTaking waits for each node that may not have noticed the end of the visit.
func (v *visit) endTaking() {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case !v.upset:
		v.taking.until = time.Now()
	case v.roams.Load():
		v.doubtful = append(v.doubtful, v.taking)
	default:
		v.endAfterConfirm(v.node, v.taking)
	}
}

// hadRival reports whether another connection of some sort may have taken from the queue since a
// time. The caller holds mu.
func (v *visit) hadRival(since time.Time, is func(rival *visit) bool) bool {
	return slices.ContainsFunc(v.flow.takers, func(r *visit) bool { return r != v && r.taking.overlaps(since, time.Now()) && is(r) })
}

func anyVisit(*visit) bool { return true }

// mayHaveComeBack reports whether a message may have been claimed for another consumer and never
// sent. It then comes late, as a first delivery. The caller holds mu.
func (v *visit) mayHaveComeBack(m *message) bool {
	return v.kind.leaves || v.hadRival(m.sent, func(r *visit) bool {
		return r.mayBeDropped(m.sent) || r.kind.leaves || r.roams.Load() || v.isCluster() && !r.kind.noAck && len(r.answers) >= fastAfter
	})
}

func TestAFaultExcusesOnlyItsOwnNodeForItsOwnTime(t *testing.T) {
	t.Parallel()
	ago := func(seconds time.Duration) time.Time { return time.Now().Add(-seconds * time.Second) }
	lasting, past := []*period{{from: ago(60)}}, []*period{{ago(60), ago(5)}}
	for name, c := range map[string]struct {
		own, second, third []*period
		since              time.Time
		want               bool
	}{
		"its own fault":              {own: lasting, since: ago(1), want: true},
		"its own fault, which ended": {own: past, since: ago(1)},
		"a message of that time":     {own: past, since: ago(6), want: true},
		"another node's fault":       {second: lasting, since: ago(1)},
		"a long election":            {second: lasting, since: ago(20), want: true},
		"no majority":                {second: lasting, third: lasting, since: ago(1), want: true},
		"a majority that is back":    {second: lasting, third: past, since: ago(1)},
	} {
		w := &world{nodes: 3, cluster: &harness.Cluster{}, hurt: map[*harness.Broker]*harm{}}
		for _, troubles := range [][]*period{c.own, c.second, c.third} {
			b := &harness.Broker{}
			w.cluster.Nodes, w.hurt[b] = append(w.cluster.Nodes, b), &harm{troubles: troubles}
		}
		if got := w.mayHaveRefused(w.cluster.Nodes[0], c.since); got != c.want {
			t.Errorf("%s excuses a node: %v, want %v", name, got, c.want)
		}
	}
}
