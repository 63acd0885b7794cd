package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// Commit settles and discards leases and stores messages in one durable transaction. The parts that
// concern a deleted queue are left out. If a lease was revoked, another consumer may have processed
// its message: nothing takes effect then, and the error matches logstore.ErrConflict. Nothing takes
// effect either if a queue is full, and the error is an *publish.OverflowError.
func (h *Holder) Commit(ctx context.Context, settled, discarded []Lease, published *publish.WriteBatch) error {
	return h.CommitWith(ctx, settled, discarded, nil, published)
}

// CommitWith is Commit with annotations for the dead letters of some discarded messages.
func (h *Holder) CommitWith(ctx context.Context, settled, discarded []Lease, annotated map[Lease]message.Table, published *publish.WriteBatch) error {
	if err := h.downloadRejected(ctx, discarded); err != nil {
		return err
	}
	how := &settlement{rejected: map[Lease]bool{}, annotated: annotated}
	for _, l := range discarded {
		how.rejected[l] = true
	}
	return h.commitPlan(ctx, slices.Concat(settled, discarded), how, published, publish.Plan{OnRefusal: publish.RollBack.Always})
}

func (h *Holder) commitPlan(ctx context.Context, leases []Lease, how *settlement, published *publish.WriteBatch, plan publish.Plan) error {
	plan.Txn.Wait = logstore.Relaxed // settleWith waits for the disk
	places := sync.OnceValue(func() map[Place]bool {
		all := make(map[Place]bool, len(leases))
		for _, l := range leases {
			all[l.Place()] = true
		}
		return all
	})
	plan.Settles = func(sh logstore.Shard, offset int64) bool { return places()[Place{sh, offset}] }
	plan.Commit = func(messages logstore.Txn) error {
		messages.FreesSpace = published.Len() == 0
		return h.settleWith(ctx, leases, how, messages)
	}
	for {
		err := published.Store(ctx, h.v.store, plan)
		unknown, isUnknown := errors.AsType[*logstore.UnknownShardError](err)
		if !errors.Is(err, errPlanAgain) && (!isUnknown || unknown.Shard == h.v.index) {
			return err
		}
	}
}

// errPlanAgain means that the transaction's plan is stale, for example because a claim is gone.
var errPlanAgain = errors.New("the transaction must be planned again")

// settleWith makes one attempt to end leases in the transaction that stores a client's messages.
func (h *Holder) settleWith(ctx context.Context, leases []Lease, how *settlement, txn logstore.Txn) error {
	if err := h.acting.lock(ctx, h.v); err != nil {
		return err
	}
	defer h.acting.unlock()
	defer h.deaths.reset()
	for _, l := range leases {
		if c := l.c; (c.gone || c.held[l.i].done) && !c.isOfDeletedQueue() {
			return fmt.Errorf("a message has already gone back to queue '%s': %w", c.q.t.Name, logstore.ErrConflict)
		}
	}
	claims := touch(leases)
	err := h.commitClaims(ctx, claims, how, txn)
	if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok && conflict.Condition >= len(txn.If) {
		claims[conflict.Condition-len(txn.If)].lose()
		return errPlanAgain
	}
	if isDiskFull(err) && h.deaths.mustRepeat(err) {
		return errPlanAgain
	}
	for _, c := range claims {
		if err != nil && c.isOfDeletedQueue() {
			c.q.stop()
		}
	}
	return err
}

// commitClaims adds the pending settlements of the claims to txn, and commits it. It clears the
// claims' touched lists, even on error.
func (h *Holder) commitClaims(ctx context.Context, claims []*claim, how *settlement, txn logstore.Txn) error {
	for _, c := range claims {
		c.order()
		defer c.untouch()
	}
	e, err := h.plan(ctx, claims, how)
	if err != nil {
		return err
	}
	ofTopics := e.txn.If[len(claims):]
	// A transaction over thousands of queues has no conditions left for the policies of all.
	excess := len(txn.If) + len(ofTopics) - logstore.MaxConditions
	ofTopics = ofTopics[:len(ofTopics)-min(max(excess, 0), len(e.policies))]
	capacity := max(logstore.MaxConditions-max(len(txn.If), dedup.IDsMax)-len(ofTopics), 0)
	guarded := min(len(claims), capacity)
	if err := h.secureUnguarded(ctx, claims[guarded:]); err != nil {
		return err
	}
	txn.If = slices.Concat(txn.If, e.txn.If[:guarded], ofTopics)
	txn.Do, txn.Wait = append(e.txn.Do, txn.Do...), logstore.Durable // e.done expects its append first
	txn.Bookkeeping = txn.FreesSpace && e.txn.Bookkeeping            // FreesSpace means that nothing is published
	res, err := h.v.commit(ctx, txn)
	if err == nil {
		e.done(&res)
	}
	if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok && conflict.Condition >= len(txn.If)-len(ofTopics) {
		return errPlanAgain
	}
	return err
}

// secureUnguarded handles the claims for which the transaction has no conditions left. It returns
// nil if they all exist and no other node can revoke them. Otherwise it converts revocable
// provisional claims to ordinary claims, and returns errPlanAgain.
func (h *Holder) secureUnguarded(ctx context.Context, claims []*claim) error {
	live := h.loseRevoked(claims)
	if len(live) < len(claims) {
		return errPlanAgain
	}
	offers := slices.DeleteFunc(live, func(c *claim) bool { return !c.isAssigned })
	if len(offers) == 0 {
		return nil
	}
	for _, c := range offers {
		c.untouch() // the new record must have all of its messages
	}
	for some := range slices.Chunk(offers, settleMax) {
		err := h.v.rewriteProvisional(ctx, some)
		if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok {
			some[conflict.Condition].lose()
		} else if err != nil {
			return err
		}
	}
	return errPlanAgain
}

func (c *claim) isOfDeletedQueue() bool {
	_, err := c.q.v.store.Live(c.shard)
	return err != nil
}
