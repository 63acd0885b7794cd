package queue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// While a queue is moved, its cursors follow the group's committed offsets. Counts and retention
// therefore take what the group has committed as settled, and the position outlives the group.

// MoveFromGroup makes the queue's consumers continue at the offsets that the group has committed,
// durably. It waits up to Move.Timeout for offsets in open transactions. Its errors are those of
// MoveToGroup. The queue need not have been moved to the group (move_from.go).
func (q *Queue) MoveFromGroup(ctx context.Context, m Move) (done Moved, err error) {
	ended, interrupted := q.v.poll(ctx, m.Timeout, func() bool {
		for err = logstore.ErrConflict; errors.Is(err, logstore.ErrConflict); {
			if err = q.v.awaitLatest(ctx); err == nil {
				done, err = q.tryMoveBack(ctx, m)
			}
		}
		return !errors.Is(err, errPending)
	})
	switch {
	case ended:
		return done, q.goneOr(err)
	case interrupted != nil:
		return Moved{}, interrupted
	}
	return Moved{}, q.pendingTimeoutError(m)
}

func (q *Queue) tryMoveBack(ctx context.Context, m Move) (Moved, error) {
	p, t := q.pause(), q.latestRules().topic
	switch {
	case q.v.moves.groups == nil:
		return Moved{}, q.refuseMove("is not moved to a group; its AMQP consumers have it")
	case t.MovedTo == "":
		return q.tryTakeOver(ctx, m, p, t)
	case t.MovedTo != m.Group:
		return Moved{}, q.refuseMove(fmt.Sprintf("is moved to group %.255q, not to %.255q", t.MovedTo, m.Group))
	}
	unread, err := q.v.moves.groups.Unsubscribed(m.Group, t)
	if err != nil {
		return Moved{}, err
	}
	pending := q.v.moves.hasPending(m.Group, t)
	if pending && !m.DryRun {
		return Moved{}, errPending
	}
	done, follow, err := q.planMoveBack(t)
	if err != nil {
		return Moved{}, err
	}
	losses, warnings := q.moveBackEffects(t, done.Partitions)
	if len(losses) > 0 && !m.Force {
		const wayOut = "let the group catch up, raise the limit with a policy, or add -force"
		if !m.DryRun {
			return Moved{}, q.refuseMove("is not moved back, because " + strings.Join(losses, ", and ") + "; " + wayOut)
		}
		losses = append(losses, "the move back would be refused; "+wayOut)
	}
	done.Warnings = slices.Concat(done.Warnings, losses, warnings)
	if pending {
		done.Warnings = append(done.Warnings, pendingWarning())
	}
	if m.DryRun {
		return done, nil
	}
	txn := q.v.changePause(p, 0)
	txn.If, txn.Do = append(append(txn.If, unread), follow.If...), append(txn.Do, follow.Do...)
	var offsets []int64
	for _, p := range done.Partitions {
		offsets = append(offsets, p.Offset)
	}
	passed := q.v.countBefore(t, offsets)
	q.v.moves.markRolledBack(t, &txn)
	if err := q.v.topics.MarkMoved(ctx, t, "", txn); err != nil {
		return Moved{}, err
	}
	t.End(topic.EndAcknowledged, topic.Handled, passed)
	q.v.logf("queue '%s' in vhost '%s' is moved back from group '%s'", t.Name, t.Namespace, m.Group)
	return done, nil
}

// planMoveBack returns the transaction that sets a moved queue's cursors to the group's offsets.
func (q *Queue) planMoveBack(t *topic.Topic) (Moved, logstore.Txn, error) {
	committed, unchanged, err := q.v.moves.groups.Committed(t.MovedTo, t)
	if err != nil {
		return Moved{}, logstore.Txn{}, err
	}
	offsets, txn, err := q.v.moves.followOffsets(t, committed)
	if err != nil {
		return Moved{}, txn, err
	}
	txn.If = append(txn.If, unchanged...)
	done, err := q.v.moves.describe(t, offsets, committed)
	return done, txn, err
}

// followOffsets returns the transaction that sets the cursors to a group's offsets, and the new
// positions. A cursor stays if the group has no offset, and never passes the partition's end.
func (m *moves) followOffsets(t *topic.Topic, committed []int64) (offsets []int64, txn logstore.Txn, err error) {
	cursors, err := m.v.readCursors(t)
	if err != nil {
		return nil, txn, err
	}
	offsets = positions(cursors)
	for i, sh := range t.Shards {
		next, err := m.v.store.Next(sh) // the group may have read further on another node
		if err != nil {
			return nil, txn, err
		}
		txn.If = append(txn.If, cursors[i].unchanged())
		if to := min(committed[i], next); to >= 0 && to != offsets[i] {
			move, _ := cursors[i].move(to)
			offsets[i], txn.Do = to, append(txn.Do, move)
		}
	}
	return offsets, txn, nil
}

// followGroup brings the cursors of a moved queue up to date.
func (m *moves) followGroup(ctx context.Context, t *topic.Topic) error {
	if t.MovedTo == "" || m.groups == nil {
		return nil
	}
	committed, _, err := m.groups.Committed(t.MovedTo, t)
	if err != nil {
		return err
	}
	offsets, txn, err := m.followOffsets(t, committed)
	if err != nil || len(txn.Do) == 0 {
		return err
	}
	txn.If, txn.Wait, txn.FreesSpace = append(txn.If, t.Unchanged()), logstore.Relaxed, true
	passed := m.v.countBefore(t, offsets)
	if _, err = m.v.store.Commit(ctx, txn); errors.Is(err, logstore.ErrConflict) {
		return nil // a concurrent call succeeded first, or the queue has moved back
	} else if err == nil {
		t.End(topic.EndAcknowledged, topic.Handled, passed)
	}
	return err
}

// restoreOffsets recreates the missing offsets of a moved queue's group from the cursors. An
// earlier release lets them be deleted or expire, and a member that starts at the latest offset
// would then skip the backlog.
func (m *moves) restoreOffsets(ctx context.Context, t *topic.Topic) error {
	if t.MovedTo == "" || m.groups == nil {
		return nil
	}
	committed, unchanged, err := m.groups.Committed(t.MovedTo, t)
	if err != nil || slices.Max(committed) >= 0 {
		return err
	}
	unread, err := m.groups.Unsubscribed(t.MovedTo, t)
	if err != nil {
		return nil // its members have chosen their positions already
	}
	offsets, _, err := m.followOffsets(t, committed)
	if err != nil {
		return err
	}
	for i, sh := range t.Shards {
		first, _, _ := m.v.store.Bounds(sh) // the commit fails for a deleted topic
		offsets[i] = max(offsets[i], first) // a lower offset would be out of range for the group
	}
	txn, err := m.groups.Committing(t.MovedTo, t, 0, offsets)
	if err != nil {
		return nil // a share group now has this name, and needs no offsets
	}
	txn.If, txn.FreesSpace = append(append(txn.If, unchanged...), unread, t.Unchanged()), true
	if _, err = m.v.store.Commit(ctx, txn); errors.Is(err, logstore.ErrConflict) {
		return nil
	} else if err == nil {
		m.v.log.Warnf("group '%s' had lost its offsets in the moved queue '%s' in vhost '%s'; they were restored from the queue's position", t.MovedTo, t.Name, t.Namespace)
	}
	return err
}

const (
	keeperInterval = time.Second
	// moveAbandoned is how long the pause of a move may stay unchanged before the move counts as
	// dead. A move that was only slow pauses the queue again.
	moveAbandoned = 3 * moveRenewal
)

// MoveKeeper advances each moved queue's cursors to its group's committed offsets, and resumes the
// queues whose move was interrupted. It also finishes applying delays and priorities to the records
// of adopted topics. One node of a cluster runs it; running two at once is safe. A MoveKeeper
// belongs to one goroutine.
type MoveKeeper struct {
	v    *View
	seen map[string]observedPause // by pause key
}

// observedPause is the value of a move's pause, and when this node first saw it.
type observedPause struct {
	raw   []byte
	since time.Time
}

// NewMoveKeeper returns a MoveKeeper for all queues of the log.
func (v *View) NewMoveKeeper() *MoveKeeper { return &MoveKeeper{v: v} }

// Round checks every paused queue, and returns the time to wait before the next round.
func (k *MoveKeeper) Round(ctx context.Context) (_ time.Duration, err error) {
	var pauses []pause
	k.v.store.Scan(pausePrefix, func(key string, raw []byte) bool {
		pauses = append(pauses, pause{key, raw})
		return true
	})
	before := k.seen
	k.seen = map[string]observedPause{}
	for _, p := range pauses {
		if failed := k.tend(ctx, p, before[p.key]); !isOvertaken(failed) {
			err = cmp.Or(err, failed)
		}
	}
	return keeperInterval, cmp.Or(err, k.v.sweepCutovers(ctx))
}

func (k *MoveKeeper) tend(ctx context.Context, p pause, last observedPause) error {
	v := k.v
	t, err := v.topics.FindID(p.queueID())
	if _, deleted := errors.AsType[*topic.UnknownIDError](err); deleted {
		return nil
	} else if err != nil {
		return err
	}
	if p.has(pausedForSorting) {
		q, err := v.queue(t)
		if err != nil {
			return err
		}
		return q.sortAdopted(ctx)
	}
	if !p.has(pausedForMove) {
		if err := v.moves.followGroup(ctx, t); err != nil {
			return err
		}
		return v.moves.restoreOffsets(ctx, t)
	}
	if !bytes.Equal(last.raw, p.raw) {
		last = observedPause{raw: p.raw, since: v.now()}
	}
	k.seen[p.key] = last
	if v.now().Sub(last.since) < moveAbandoned {
		return nil
	}
	if err = v.moves.abandon(ctx, p); err == nil {
		v.log.Warnf("the move of queue '%s' in vhost '%s' was interrupted; the queue stays with its AMQP consumers", t.Name, t.Namespace)
	}
	return err
}
