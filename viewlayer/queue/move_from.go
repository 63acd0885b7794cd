package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AMQP consumers can take over from a group even if the queue was never moved to it. The topic may
// have other readers, so the cursors only move forward, and records are kept for those readers.

// tryTakeOver is tryMoveBack for a queue or topic that is not moved.
func (q *Queue) tryTakeOver(ctx context.Context, m Move, p pause, t *topic.Topic) (Moved, error) {
	v := q.v
	// Check for members before reading the offsets, but report errors about the offsets first.
	unread, hasMembers := v.moves.groups.Unsubscribed(m.Group, t)
	pending := v.moves.hasPending(m.Group, t)
	committed, unchanged, err := v.moves.groups.Committed(m.Group, t)
	if err != nil {
		return Moved{}, err
	}
	txn := v.changePause(p, 0)
	txn.If = append(append(txn.If, unread), unchanged...)
	offsets, isAhead, err := v.moves.advanceTo(t, committed, &txn)
	switch {
	case err != nil:
		return Moved{}, err
	case slices.Max(committed) < 0 && q.wasRolledBack(m.Group):
		return Moved{}, q.refuseMove("is not moved to a group, because the rollback has already finished; its AMQP consumers have it")
	case slices.Max(committed) < 0:
		return Moved{}, q.refuseMove(fmt.Sprintf("is not moved to a group, and group %.255q has committed no offset in it", m.Group))
	case !isAhead:
		return Moved{}, q.refuseMove(fmt.Sprintf("is not moved to a group; its AMQP consumers have it, and are not behind group %.255q", m.Group))
	case hasMembers != nil:
		return Moved{}, hasMembers
	case pending && !m.DryRun:
		return Moved{}, errPending
	}
	if err := q.checkTakeOver(p, t); err != nil {
		return Moved{}, err
	}
	blocker := v.moves.blockerToAdoption(t)
	next, err := v.topics.ForWorkers(t, blocker == "")
	if err != nil {
		return Moved{}, err
	}
	done, err := v.moves.describe(next, offsets, committed)
	if err != nil {
		return Moved{}, err
	}
	done.TakenOver = true
	done.Warnings = append(done.Warnings, takeOverWarnings(t, done.Partitions, blocker)...)
	var passed int64
	if t.IsQueue() {
		if passed = v.countBefore(t, offsets); passed > 0 {
			done.Warnings = append(done.Warnings, fmt.Sprintf("%d ready messages count as acknowledged, because the group has read them", passed))
		}
	}
	if pending {
		done.Warnings = append(done.Warnings, pendingWarning())
	}
	if m.DryRun {
		return done, nil
	}
	if err := v.topics.MarkMoved(ctx, next, "", txn); err != nil {
		return Moved{}, err
	}
	t.End(topic.EndAcknowledged, topic.Handled, passed)
	v.logf("queue '%s' in vhost '%s' is moved from group '%s'", t.Name, t.Namespace, m.Group)
	return done, nil
}

// advanceTo adds operations to txn that advance the cursors to a group's offsets, and returns the
// new positions. isAhead is false if that changes nothing, as when a move is repeated.
func (m *moves) advanceTo(t *topic.Topic, committed []int64, txn *logstore.Txn) (offsets []int64, isAhead bool, err error) {
	cursors, err := m.v.readCursors(t)
	if err != nil {
		return nil, false, err
	}
	offsets = positions(cursors)
	for i, c := range cursors {
		next, err := m.v.store.Next(t.Shards[i])
		if err != nil {
			return nil, false, err
		}
		txn.If = append(txn.If, c.unchanged())
		if to := min(committed[i], next); to > c.at || to == 0 && c.raw == nil && !t.IsQueue() {
			move, _ := c.move(to)
			offsets[i], txn.Do, isAhead = to, append(txn.Do, move), true
		}
	}
	return offsets, isAhead, nil
}

// checkTakeOver is like checkMovable, but also rejects a queue with active consumers. They may
// belong to a different service than the group, and would then miss messages.
func (q *Queue) checkTakeOver(p pause, t *topic.Topic) error {
	switch err := q.checkMovable(t); {
	case err != nil:
		return err
	case p.has(pausedForMove):
		return q.refuseMove("is being moved to a group")
	case q.Consumers() > 0 && !p.has(pausedByOperator):
		return q.refuseMove("is not moved to a group, and has consumers, which would skip what the group has read; " +
			"if they replace the group, stop them or pause the queue first")
	}
	return nil
}

// blockerToAdoption says why a topic must not become a queue, or returns "".
func (m *moves) blockerToAdoption(t *topic.Topic) string {
	switch {
	case t.Compacts():
		return "it is compacted"
	case t.Captures():
		return "it is a capture topic"
	case topic.CheckAMQPName(t.Name) != nil:
		return "its name is not a valid queue name"
	case t.Implicit == topic.Explicit && m.v.shares.namesake(t) != nil:
		return "the share group with the same name would lose messages to the workers"
	}
	return ""
}

// takeOverWarnings warns about partitions in which AMQP consumers do not start at the group's
// offset, and says whether the topic can become a queue.
func takeOverWarnings(t *topic.Topic, parts []MovedPartition, blocker string) (warnings []string) {
	var uncommitted, further int
	for _, p := range parts {
		if p.Previous < 0 && p.Waiting > 0 {
			uncommitted++
		} else if p.Previous >= 0 && p.Offset > p.Previous {
			further++
		}
	}
	if uncommitted > 0 {
		warnings = append(warnings, fmt.Sprintf("the group has no offset in %d of the partitions, so the workers get all messages in those partitions", uncommitted))
	}
	if further > 0 {
		warnings = append(warnings, fmt.Sprintf("AMQP consumers are ahead of the group in %d of the partitions, and keep their position there", further))
	}
	switch {
	case t.IsQueue():
	case blocker != "":
		warnings = append(warnings, "the topic cannot become a queue, so its workers have no delayed retries or dead letters: "+blocker)
	default:
		warnings = append(warnings, "the next declaration makes the topic a queue with that declaration's arguments; "+
			"producers then need write permission on that queue")
	}
	return warnings
}
