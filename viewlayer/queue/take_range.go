package queue

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/schedule"
)

// An exact take fails if another node has moved the cursor, so only one node succeeds per round
// trip. A range claim names a window of messages that the node has read and checked, and the log
// assigns it the next ones in that window (docs/internals/queues.md#range-claims).

const (
	// fencePrefix begins a queue's fence key. A change of that key fails the range claims in flight.
	fencePrefix = "fence/"
	// fencePauseMax caps the pause for another node's purge or withdrawal.
	fencePauseMax = time.Second
	// lossesMax is how many exact takes a node loses in a row before it uses range claims wherever it
	// can. Other nodes' range claims never yield, so they could starve it.
	lossesMax = 3
)

// rangeClaimer is a node's state for range claims. The taking lock guards it.
type rangeClaimer struct {
	hasLost bool          // the cursor has moved under a transaction, perhaps by another node's Get
	losses  int           // exact takes that have conflicted since the last successful take
	trip    time.Duration // round-trip time of the last range claim
	size    int           // bytes of a recent message
	// These are the fence key and the redelivery mark, as they were before the cursor was read.
	fence, redeliveryMark []byte
}

func (q *Queue) fenceKey() string { return ofTopic(fencePrefix, q.t.ID) }

// appendFence appends a change of the fence key, if other nodes may have range claims in flight.
func (q *Queue) appendFence(ops []logstore.Op) []logstore.Op {
	if !q.v.clustered {
		return ops
	}
	return append(ops, logstore.Put(q.fenceKey(), q.v.uniqueValue()))
}

// fenceAfter pauses the range claims of all nodes if err is a conflict. They would otherwise move
// the cursor in every round trip, and starve an operation that needs a stable cursor. Without other
// consumers, it waits for a second conflict. The caller holds the taking lock.
func (q *Queue) fenceAfter(ctx context.Context, err error) {
	if !errors.Is(err, logstore.ErrConflict) {
		return
	}
	if ops := q.appendFence(nil); len(ops) > 0 && (q.rangeClaimer.hasLost || q.hasConsumersElsewhere()) {
		// The operation's next attempt reports a deleted queue or a failed log.
		_, _ = q.v.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{q.t.Exists()}, Do: ops, Wait: logstore.Relaxed})
	}
	q.rangeClaimer.hasLost = true
}

// planRangeClaim returns how many messages the window of a take should have, or 0 if the take must
// be exact. Call it before reading the cursor.
func (q *Queue) planRangeClaim(ctx context.Context, part int, d demand) (reach int) {
	s, grants := &q.rangeClaimer, q.taker.grants
	if !q.v.clustered || d.want == 0 || q.rules().singleActive || isShare(q.t) {
		return 0
	}
	r := q.ring(0)
	competitors := int(r.All) - r.Self.Consumers
	// If every preclaim succeeded, more of them would time out, and be delivered out of order.
	if competitors == 0 && !s.hasLost || s.losses < lossesMax && slices.ContainsFunc(grants, grant.preclaims) || !q.v.store.IsFollowing() {
		return 0
	}
	if fence, _ := q.v.store.Get(q.fenceKey()); !bytes.Equal(fence, s.fence) {
		if s.trip > 0 {
			select {
			case <-q.v.after(min(s.trip, fencePauseMax)):
			case <-ctx.Done():
			}
		}
		s.fence, _ = q.v.store.Get(q.fenceKey())
	}
	s.redeliveryMark, _ = q.v.store.Get(redeliveryMarkKey(q.t.ID, part))
	// Allow for two takes by each competing consumer before this one is applied, each as large as a
	// local take.
	return d.want + 2*max(competitors, 2)*max(d.want/len(grants), 1)
}

// widenWindow returns the read size for a window of reach messages. It discards a read-ahead that
// other nodes could use up during a round trip, if a new read would at least double it.
func (q *Queue) widenWindow(part, reach, piece int) int {
	t, n := &q.taker, len(q.taker.ahead)
	piece = max(piece, min(2*reach*q.rangeClaimer.size, schedule.PreclaimBytes))
	if n == 0 || n >= reach || 2*n*q.rangeClaimer.size > piece || q.readsRoundRobin() {
		return piece
	}
	if _, end, _ := q.takeBounds(q.parts[part].shard); end > t.ahead[n-1].offset+1 {
		t.ahead = t.ahead[:0]
	}
	return piece
}

// window returns the first messages of the read-ahead that need no more than a plain claim. They
// are consecutive, begin at the cursor, have not expired and were never delivered.
func (q *Queue) window(part int) []item {
	p, ahead, r, now := &q.parts[part], q.taker.ahead, q.rules(), q.v.now().UnixMilli()
	if p.cursor.at < p.redeliveredBelow { // only an exact take can remove the mark
		return nil
	}
	for i := range ahead {
		if it := &ahead[i]; it.offset != p.cursor.at+int64(i) || it.acquired > 0 || it.failed > 0 || now >= r.deadline(part, it) {
			return ahead[:i]
		}
	}
	return ahead
}

// newRangeClaim distributes the first n messages to the grants, and returns a range claim for them.
// It returns nil if the window is too short, or the grants exceed the limits of a range claim.
func (q *Queue) newRangeClaim(part, n int) *logstore.RangeClaim {
	p, window := &q.parts[part], q.window(part)
	if len(window) == 0 || len(window) < n && q.rangeClaimer.losses < lossesMax {
		return nil
	}
	q.distribute(window, min(n, len(window)))
	q.rangeClaimer.size = window[0].rec.CopyLen()
	s := &logstore.RangeClaim{
		Shard: p.shard, Cursor: p.cursor.key, Window: logstore.Range{From: p.cursor.at, To: p.cursor.at + int64(len(window))},
		Receipts: q.v.index, ReceiptKey: q.subject.Key(), Time: q.v.now().UnixMilli(),
	}
	for _, g := range q.taker.grants {
		if n := int64(len(g.items)); n > 0 && g.noAck {
			s.Lots = append(s.Lots, logstore.Lot{Count: n}) // rangeClaim sets Deletes
		} else if n > 0 {
			s.Lots = append(s.Lots, logstore.Lot{Count: n, Template: claims.TakeTemplate(q.subject, part, g.h.suffix)})
		}
	}
	if !s.IsValid() {
		return nil
	}
	return s
}

// rangeClaim commits a range claim, and delivers the messages that the log has assigned. It returns
// 0 after a conflict.
func (q *Queue) rangeClaim(ctx context.Context, part int, s *logstore.RangeClaim, unpaused logstore.Condition) (int, error) {
	p, t, began := &q.parts[part], &q.taker, q.v.now()
	txn := logstore.Txn{
		If: []logstore.Condition{
			unpaused, logstore.KeyUnchanged(q.fenceKey(), q.rangeClaimer.fence),
			// A cutover and its rollback can set this mark, and leave the cursor within the window.
			logstore.KeyUnchanged(redeliveryMarkKey(q.t.ID, part), q.rangeClaimer.redeliveryMark),
		},
		Do: q.rotation.appendPass(nil, t.grants), RangeClaim: s, Wait: logstore.Relaxed, Bookkeeping: true,
	}
	if slices.ContainsFunc(t.grants, func(g grant) bool { return g.noAck }) && q.deletesSettled(&txn.If) {
		for i := range s.Lots {
			s.Lots[i].Deletes = s.Lots[i].Template == nil
		}
	}
	res, err := q.v.commit(ctx, txn)
	q.rangeClaimer.trip = q.v.now().Sub(began)
	if errors.Is(err, logstore.ErrConflict) {
		q.v.counts.conflicts.Add(1)
		p.read, t.ahead = false, t.ahead[:0]
		return 0, nil
	}
	if err != nil {
		return 0, q.goneOr(err)
	}
	q.assignRange(part, s, &res)
	if p.knownBelow == p.cursor.at { // the fence shows that nothing was passed over
		p.knownBelow = res.RangeClaimed.To
	}
	_, p.cursor = p.cursor.move(res.RangeClaimed.To)
	p.from, q.race.usedRangeClaim, q.rangeClaimer.losses = res.RangeClaimed.To, true, 0
	n := q.deliverTake(part, t.ahead)
	t.ahead = t.ahead[res.RangeClaimed.To-s.Window.From:]
	q.v.counts.rangeClaimed.Add(int64(n))
	return n, nil
}

// assignRange gives each grant the messages and the claim that the log has assigned to its lot.
func (q *Queue) assignRange(part int, s *logstore.RangeClaim, res *logstore.Result) {
	next, rec := res.RangeClaimed.From, res.Base(0)
	for i := range q.taker.grants {
		g := &q.taker.grants[i]
		n := min(len(g.items), int(res.RangeClaimed.To-next))
		g.claim, g.items = nil, g.items[:n]
		if n > 0 && !g.noAck {
			g.claim = q.newClaim(part, g, s.Time, rec)
			q.out.Add(int64(n))
			rec++
		}
		for j := range g.items {
			g.items[j] = int(next - s.Window.From)
			if g.claim != nil {
				g.claim.held = append(g.claim.held, held{offset: next})
			}
			next++
		}
	}
}

// needsNoTurn reports whether this node may skip taking turns: it can use range claims, and its
// consumers would get no more than their share of the backlog. With dispatch on append, a backlog
// means that no consumer is idle.
func (q *Queue) needsNoTurn(consumers int64) bool {
	if isShare(q.t) || !q.v.store.IsFollowing() {
		return false
	}
	waiting, _ := q.ready() // the take reports an error
	share := int(min(waiting/consumers, requestMax-1))
	if share == 0 && !q.v.store.IsDispatchConfigOpen(q.parts[0].shard) {
		return false
	}
	mayPreclaim := q.modes().Preclaims
	return !slices.ContainsFunc(q.localConsumers(), func(c *Consumer) bool {
		return mayPreclaim && c.preclaimer.isActive() || c.credit() > max(share, 1)
	})
}
