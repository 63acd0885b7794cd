package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/onappend"
)

// The log assigns messages without reading them or knowing the consumer's current credit. The node
// therefore refuses a message that is unreadable, expired or beyond the credit. It is requeued
// unchanged, and an ordinary take handles it. The node also refuses its later claims, to keep the
// order.
//
// If other nodes have consumers, they may already have later messages. The node then refuses as
// little as possible, and lets a claim wait for credit like a preclaimed one.

// readAssignedClaim passes a claim that the log has made for this node to its queue.
func (v *View) readAssignedClaim(rec int64, value []byte) error {
	isExpected, err := v.registrations.Receive(rec, value)
	if !isExpected {
		v.claimLost.Store(true)
	}
	return err
}

// deliverAssigned delivers the received claims, and returns the number of messages. The caller
// holds the taking lock.
func (q *Queue) deliverAssigned(ctx context.Context) (int, error) {
	return q.handOverAssigned(), q.requeueRefused(ctx)
}

// handOverAssigned is deliverAssigned, but leaves the refused messages to requeueRefused.
func (q *Queue) handOverAssigned() (n int) {
	d := &q.onAppend
	assignedClaims := d.table.Fetch()
	if len(assignedClaims) == 0 {
		return 0
	}
	cs, isAccepted := q.acceptProvisional(assignedClaims)
	d.recounts = d.recounts || !isAccepted
	requeued := q.firstRequeued()
	// The callback never fails, so withMemory never waits for memory.
	_, _ = withMemory(context.Background(), q.v, func(memory *budget.Reservation) (struct{}, error) {
		q.taker.charge(memory)
		defer q.taker.charge(nil)
		for k, r := range assignedClaims {
			c, cl, took := r.Registration.Consumer, cs[k], 0
			c.wasAsked.Store(false)
			if isAccepted && !q.wouldOvertake(r, requeued) && !d.refusing && !q.isGone() {
				took = q.handClaim(c, cl)
			}
			for i := took; i < len(cl.held); i++ {
				d.refused = append(d.refused, Lease{cl, int32(i)})
			}
			n += took
			if took < len(cl.held) && !d.refusing {
				d.refusing = true
				q.beginCooldown(true)
			}
		}
		return struct{}{}, nil
	})
	q.taker.idle = 0
	q.countReadAhead()
	q.v.counts.taken.Add(int64(n))
	q.v.counts.assigned.Add(int64(n))
	return n
}

// wouldOvertake reports whether an assigned claim must be refused so that a requeued message goes
// first.
func (q *Queue) wouldOvertake(r onappend.Claim[*Consumer], requeued *requeuedRecord) bool {
	if requeued == nil || r.First < requeued.spans[0].First {
		return false
	}
	// If the requeue follows the claim in the log, this delivery was already in flight.
	isLaterRequeue := requeued.rec > r.Record && requeued.spans[0].Acquired > 0
	return !isLaterRequeue || q.assignedClaimsYield()
}

// assignedClaimsYield reports whether undelivered assigned claims are requeued to let a requeued
// message go first. That is pointless if other nodes have consumers, which may already have later
// messages.
func (q *Queue) assignedClaimsYield() bool { return !q.hasConsumersElsewhere() }

func (q *Queue) hasConsumersElsewhere() (some bool) {
	q.v.store.Scan(ofTopic(consumerPrefix, q.t.ID), func(key string, _ []byte) bool {
		_, o, err := parseConsumerKey(key)
		some = err == nil && o.node != q.v.node
		return !some
	})
	return some
}

// isLeaving reports whether the consumer is cancelled, or is about to be. The caller holds the
// taking lock.
func (c *Consumer) isLeaving() bool {
	s, tells := c.sub.Sink.(endingSink)
	return tells && s.IsClosing() || !slices.Contains(c.q.localConsumers(), c)
}

// reserveAssigned returns how many of the messages the consumer can accept now or buffer until it
// has credit.
func (q *Queue) reserveAssigned(c *Consumer, ds []Delivery) int {
	n, now := c.sink().Reserve(len(ds)), q.v.now()
	if n == len(ds) || c.preclaimer == nil || c.isLeaving() {
		return n
	}
	if q.hasConsumersElsewhere() && q.preclaimUntil(ds, now).Sub(now) >= preclaimFor {
		n += c.preclaimer.extend(len(ds) - n)
	}
	return n
}

func (c *Consumer) assignedHolder() *Holder {
	if c.sub.NoAck {
		return c.q.v.autoAcks.holder
	}
	return c.sub.Holder
}

// claimOf converts an assigned claim from the index into a claim, which no holder has yet.
func (q *Queue) claimOf(r onappend.Claim[*Consumer]) *claim {
	c, n := r.Registration.Consumer, int(r.End-r.First)
	// The record has the publisher's time, and the consumer timeout must not depend on that clock.
	cl := &claim{q: q, shard: q.parts[0].shard, h: c.assignedHolder(), c: c, at: q.v.now().UnixMilli(), rec: r.Record, held: make([]held, n), left: n, isAssigned: true}
	for i := range cl.held {
		cl.held[i].offset = r.First + int64(i)
	}
	if c.sub.NoAck {
		cl.c = nil
	}
	q.out.Add(int64(n))
	return cl
}

// handClaim delivers the first messages of an assigned claim, and returns how many.
func (q *Queue) handClaim(c *Consumer, cl *claim) (took int) {
	sink := c.sink()
	for took < len(cl.held) && !c.isStopped.Load() {
		ds := q.readAssigned(cl, took)
		credit := 0
		if len(ds) > 0 {
			credit = q.reserveAssigned(c, ds)
		}
		if credit > 0 && took == 0 && !cl.h.add(cl) {
			sink.Release(credit)
			credit = 0
		}
		for i := 0; c.sub.NoAck && i < credit; i++ {
			ds[i].Lease = Lease{}
		}
		n := 0
		if credit > 0 {
			n = sink.Deliver(ds[:credit])
		}
		clear(ds)
		took += n
		if n == 0 || n < credit {
			break
		}
	}
	if c.sub.NoAck {
		q.v.autoAcks.add(cl, took)
	}
	return took
}

// readAssigned reads a claim's messages from index i on, with one read. It stops at the first
// message that is deleted, expired or was delivered before, because the log assumed that none is.
func (q *Queue) readAssigned(cl *claim, i int) []Delivery {
	t, first := &q.taker, cl.held[i].offset
	if _, err := q.readSpans(cl.shard, []claims.Span{{First: first, End: first + int64(len(cl.held)-i)}}); err != nil {
		return nil // the next take reports the error
	}
	t.deliveries = t.deliveries[:0]
	now := q.v.now().UnixMilli()
	for k := range t.back.items {
		it := &t.back.items[k]
		hasExpired := now >= q.rules().deadline(0, it) && !q.isInGrace(0, it, graceLocal, now)
		if it.offset != first+int64(k) || it.acquired > 0 || it.failed > 0 || hasExpired {
			break
		}
		t.deliveries = append(t.deliveries, Delivery{Lease: Lease{cl, int32(i + k)}, Queue: q, Record: it.rec, Timestamp: it.ts, Offset: it.offset})
	}
	return t.deliveries
}

// requeueRefused requeues the refused messages. The caller holds the taking lock.
func (q *Queue) requeueRefused(ctx context.Context) error {
	d := &q.onAppend
	for len(d.refused) > 0 {
		first, n := d.refused[0].c, 1
		for n < len(d.refused) && d.refused[n].c.h == first.h {
			n++
		}
		how := &settlement{requeue: true, why: Undelivered}
		if err := first.h.requeue(ctx, d.refused[:n], how); err != nil {
			return err
		}
		d.refused = d.refused[n:]
	}
	d.refused = nil
	return nil
}
