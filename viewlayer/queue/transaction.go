package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

// Commit settles and discards leases and stores messages in one durable transaction. The parts
// that concern a deleted queue are left out. If a lease was taken away, another consumer may have
// processed its message: nothing takes effect then, and the error matches logstore.ErrConflict.
// Nothing takes effect either if a queue is full, and the error is an *publish.OverflowError.
func (h *Holder) Commit(ctx context.Context, settled, discarded []Lease, published *publish.Gathering) error {
	for {
		if err := h.admitAndCommit(ctx, settled, discarded, published); !publish.IsIDRace(err) {
			return err
		}
	}
}

func (h *Holder) admitAndCommit(ctx context.Context, settled, discarded []Lease, published *publish.Gathering) error {
	defer published.EndAdmission(ctx, false)
	if err := published.AdmitAll(ctx); err != nil {
		if errors.As(err, new(*publish.SchemaError)) {
			published.ReportMisfits()
		}
		return err
	}
	if err := h.acting.take(ctx, h.v); err != nil {
		return err
	}
	defer h.acting.pass()
	defer h.deaths.reset()
	how := &settlement{rejected: map[Lease]bool{}}
	for _, l := range discarded {
		how.rejected[l] = true
	}
	leases := slices.Concat(settled, discarded)
	for {
		for _, l := range leases {
			if c := l.c; (c.gone || c.held[l.i].done) && !c.isOfDeletedQueue() {
				return fmt.Errorf("a message has already gone back to queue '%s': %w", c.q.t.Name, logstore.ErrConflict)
			}
		}
		claims := touch(leases)
		err := h.commitWith(ctx, claims, how, published)
		if err == nil || !h.learnFrom(err, claims, published) {
			return err
		}
	}
}

// commitWith makes one attempt to commit. Nothing is touched when it returns.
func (h *Holder) commitWith(ctx context.Context, claims []*claim, how *settlement, published *publish.Gathering) error {
	for _, c := range claims {
		c.order()
		defer c.untouch()
	}
	e, err := h.plan(ctx, claims, how)
	if err != nil {
		return err
	}
	txn := e.txn
	if txn.Do, err = published.AppendOps(txn.Do); err != nil {
		return err
	}
	// The claims beyond the limit need no condition. This node takes a claim away only under the
	// acting lock, and another node only after this node's epoch is fenced and can commit nothing.
	txn.If = txn.If[:min(len(txn.If), logstore.MaxConditions-dedup.IDsMax)]
	txn.Wait, txn.MakesRoom = logstore.Durable, published.Len() == 0
	return published.CommitIDs(ctx, txn, func(txn logstore.Txn) error {
		res, err := h.v.commit(ctx, txn)
		if err == nil {
			e.done(&res)
		}
		return err
	})
}

// learnFrom notes the lost claim or deleted queues that made an attempt fail, and reports whether
// the next attempt will differ.
func (h *Holder) learnFrom(err error, claims []*claim, published *publish.Gathering) (learned bool) {
	if conflict, ok := errors.AsType[*logstore.ConflictError](err); ok {
		claims[conflict.Condition].lose()
		return true
	}
	unknown, ok := errors.AsType[*logstore.UnknownShardError](err)
	if !ok || unknown.Shard == h.v.index {
		return false
	}
	for _, c := range claims {
		if c.isOfDeletedQueue() {
			c.q.stop()
		}
	}
	published.DropDeleted(h.v.store)
	return true
}

func (c *claim) isOfDeletedQueue() bool {
	_, err := c.q.v.store.Live(c.shard)
	return err != nil
}
