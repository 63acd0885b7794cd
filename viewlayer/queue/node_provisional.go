package queue

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/onappend"
)

// A claim that the log dispatches to a node is called a provisional claim. This file has both sides
// of the protocol that package provisional describes: a node accepts its own provisional claims,
// and revokes those of nodes that have failed or lag.

// revoker is a node's state for revoking the provisional claims of other nodes.
type revoker struct {
	suspects func() []provisional.Suspect // nil: nothing is revoked
	running  commitLock                   // guards scanned
	scanned  map[string]int64             // by node: the index has nothing to revoke below this offset
}

// revokeProvisional returns the undelivered provisional claims of failed or lagging nodes to their
// queues.
func (v *View) revokeProvisional(ctx context.Context) error {
	if v.revoker.suspects == nil {
		return nil
	}
	for _, s := range v.revoker.suspects() {
		if err := v.revokeFrom(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// revokeBeforeConsuming preserves the order for a client that reconnects right after its node has
// failed. Until the next Suspend, it would otherwise get newer messages before that node's
// provisional claims.
func (q *Queue) revokeBeforeConsuming(ctx context.Context) {
	v := q.v
	if v.revoker.suspects == nil {
		return
	}
	for _, s := range v.revoker.suspects() {
		if s.HasFailed && slices.Contains(q.otherConsumingNodes(), s.Node) && v.revokeFrom(ctx, s) == nil {
			_ = v.readApplied(ctx) // another node may have revoked them; Follow retries after an error
		}
	}
}

// readApplied reads the index up to the last transaction that this node has applied.
func (v *View) readApplied(ctx context.Context) error {
	if err := v.awaitReadable(ctx); err != nil {
		return err
	}
	return v.follower.readIndex()
}

func (v *View) revokeFrom(ctx context.Context, s provisional.Suspect) error {
	if err := v.revoker.running.lock(ctx, v); err != nil {
		return err
	}
	defer v.revoker.running.unlock()
	if hasRegistrations, err := v.withdrawRequests(ctx, s.Node); err != nil || !hasRegistrations {
		return err
	}
	r := reaper{v: v, dead: func(o origin) bool { return o == origin{s.Node, s.Epoch} }}
	next, err := r.readProvisional(ctx, max(s.Lowest(), v.revoker.scanned[s.Node]))
	if err != nil {
		return err
	}
	// The withdrawal may have waited for an election, and the node may have recovered meanwhile.
	latest := v.revoker.suspects()
	i := slices.IndexFunc(latest, func(l provisional.Suspect) bool { return r.dead(origin{l.Node, l.Epoch}) })
	if i < 0 {
		return nil
	}
	s = latest[i]
	// No other node can deliver the messages of an exclusive queue.
	revoked := slices.DeleteFunc(r.back, func(c deadClaim) bool { return c.rec < s.NextOf(c.q.offerKey()) || c.q.t.Owner != "" })
	for i := range revoked {
		c := &revoked[i]
		c.isProvisional, c.isUnsent = true, c.at <= s.Cutoff
		if !c.isUnsent && !s.HasFailed {
			return nil // the node may still deliver this provisional claim, which must not overtake revoked ones
		}
	}
	for _, some := range chunkByQueue(revoked, reapedAtOnce) {
		r.back, r.gone = some, nil
		if err := r.flush(ctx); err != nil {
			return err
		}
	}
	v.revoker.scanned[s.Node] = next
	if r.messages > 0 {
		v.logf("requeued %d messages that were waiting for node '%s', which is unreachable or slow", r.messages, s.Node)
	}
	return nil
}

// chunkByQueue splits provisional claims into transactions, and keeps those of a queue together if
// they fit. A node that recovers between two transactions could otherwise deliver the later
// provisional claims first.
func chunkByQueue(cs []deadClaim, limit int) (chunks [][]deadClaim) {
	slices.SortStableFunc(cs, func(a, b deadClaim) int { return cmp.Compare(a.q.offerKey(), b.q.offerKey()) })
	for len(cs) > 0 {
		n := len(cs)
		if n > limit {
			split := cs[limit].q.offerKey()
			n = cmp.Or(slices.IndexFunc(cs, func(c deadClaim) bool { return c.q.offerKey() == split }), limit)
		}
		chunks, cs = append(chunks, cs[:n:n]), cs[n:]
	}
	return chunks
}

// readProvisional collects assigned claims from the index, starting at an offset, and returns where
// it stopped.
func (r *reaper) readProvisional(ctx context.Context, from int64) (next int64, err error) {
	if err := r.v.awaitReadable(ctx); err != nil {
		return 0, err
	}
	if _, next, err = r.v.store.Bounds(r.v.index); err != nil {
		return 0, err
	}
	walk := indexReader{v: r.v}
	return next, walk.each(from, next, func(offset int64, value []byte) error {
		if !bytes.Contains(value, claims.RegistrationField) || !r.concerns(value) {
			return nil
		}
		return r.record(offset, value)
	})
}

// offerKey identifies the queue in reports. Only a queue's first partition is assigned.
func (q *Queue) offerKey() uint64 { return uint64(q.t.Shards[0]) }

// noteProvisional tells the gate and the dispatcher of a provisional claim that was read from the
// index.
func (q *Queue) noteProvisional(rec int64) {
	q.v.gate.Arrive(q.offerKey(), rec)
	q.nudge()
}

// checkProvisional makes the dispatcher recover the credit of provisional claims that were revoked
// before this node read them. It reports whether the next sweep must check again. Otherwise a new
// provisional claim needs a new request or a new message. Both involve the dispatcher, which lists
// the queue for the sweep. The caller holds the taking lock.
func (d *onAppend) checkProvisional(store *logstore.Store, parts []partitionState, wake chan<- struct{}) (again bool) {
	if !d.table.Expects() {
		return false
	}
	cursor := parts[0].cursor // read before the counts, which grow when the cursor moves
	next, err := store.Next(parts[0].shard)
	hasBacklog := cmp.Or(err, cursor.read(store)) != nil || cursor.at < next
	isOverdue, hasUnfetched := d.table.IsOverdue()
	if isOverdue {
		d.recounts = true
		notify(wake)
	}
	return hasBacklog || hasUnfetched
}

// acceptProvisional returns the claims of the assigned claims, and reports whether this node may
// deliver them. The caller holds the taking lock.
func (q *Queue) acceptProvisional(assignedClaims []onappend.Claim[*Consumer]) (cs []*claim, ok bool) {
	v, assignedAt := q.v, assignedClaims[0].Time
	cs, ok = make([]*claim, len(assignedClaims)), v.store.Available() == nil
	for i, r := range assignedClaims {
		cs[i], assignedAt = q.claimOf(r), min(assignedAt, r.Time)
		ok = ok && v.isRecordLive(r.Record)
	}
	last := cs[len(cs)-1].rec
	if !ok || v.gate.Admit(v.now(), q.offerKey(), cs[0].rec, last, assignedAt) {
		return cs, ok
	}
	recovered := v.gate.Recover()
	for some := range slices.Chunk(cs, settleMax) {
		if v.rewriteProvisional(context.Background(), some) != nil {
			return cs, false
		}
	}
	v.gate.Forget(q.offerKey(), last)
	next, err := v.store.Next(v.index)
	if err == nil {
		recovered(next)
	}
	return cs, err == nil
}

// rewriteProvisional replaces provisional claims with ordinary claims, which no other node revokes.
// It fails if one has been revoked already.
func (v *View) rewriteProvisional(ctx context.Context, cs []*claim) error {
	var w entryWriter
	w.Reset()
	txn := logstore.Txn{Wait: logstore.Relaxed, FreesSpace: true, Bookkeeping: true}
	var old []logstore.Range
	for _, c := range cs {
		txn.If, old = append(txn.If, logstore.Live(v.index, c.rec)), append(old, one(c.rec))
		w.claim(c.q, c.part, c.rest(nil), c.h, c.at)
	}
	ops, err := w.appendOps(nil, v.index)
	if err != nil {
		return err
	}
	txn.Do = append(ops, logstore.Delete(v.index, mergeRanges(old)...))
	res, err := v.commit(ctx, txn)
	if err != nil {
		return err
	}
	for i, c := range cs {
		c.rec, c.isAssigned = res.Base(0)+int64(i), false
	}
	return nil
}
