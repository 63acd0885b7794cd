package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Every deletion of a queue, by a client, a timer or a restart, goes through generations.end. It
// removes only what AMQP clients see. If others may need the topic, it stays, with its cursors at
// the end of the log and a new generation (topic/deletedqueue.go).
//
// A Queue belongs to the generation in which it was loaded, and so do its index records. A node
// that has not noticed the deletion can therefore not put an old message into a new queue.

// generations ends the generations of queues.
type generations struct{ v *View }

// end deletes a queue, in one transaction with the caller's conditions and operations. The error is
// a *topic.UnknownError if the queue is deleted already, and matches logstore.ErrConflict if a
// condition does not hold.
func (g generations) end(ctx context.Context, t *topic.Topic, also logstore.Txn) error {
	for {
		now, err := g.v.topics.Current(t)
		if err != nil {
			return err
		}
		if !now.HasQueueOf(t) {
			return &topic.UnknownError{Namespace: t.Namespace, Name: t.Name}
		}
		keeps, err := g.keepsTopic(now)
		if err != nil {
			return err
		}
		if keeps {
			err = g.advance(ctx, now, also)
		} else { // a reader that arrives meanwhile changes the topic
			err = g.v.topics.DeleteWith(ctx, now, logstore.Txn{If: append(slices.Clip(also.If), now.Unchanged()), Do: also.Do})
		}
		if latest, _ := g.v.topics.Current(t); !isOvertaken(err) || latest == now && errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
}

// keepsTopic reports whether the clients of other protocols may need a queue's topic. Not all
// readers are known: one without a group stores nothing, and a starting node has not loaded its
// groups. So it is enough that the queue keeps records for readers, and has ever stored one.
func (g generations) keepsTopic(t *topic.Topic) (bool, error) {
	switch {
	case !g.v.store.AllHaveRevision(revision.DeletedQueues) || t.Owner != "" || t.IsReadOnly() || t.Undelivered:
		return false, nil
	case !t.IsDeclared():
		return true, nil
	case t.AckPolicy == topic.Delete || isFeed(t):
		return false, nil
	case t.IsQueue() && slices.Max(g.ends(t)) > 0:
		return true, nil
	}
	return g.v.attached.hasReaders(t)
}

// ends returns the next offset of each partition.
func (g generations) ends(t *topic.Topic) []int64 {
	ends := make([]int64, len(t.Shards))
	for part, sh := range t.Shards {
		ends[part], _ = g.v.store.Next(sh) // the commit reports a deleted topic
	}
	return ends
}

// advance ends the generation of a topic that stays.
func (g generations) advance(ctx context.Context, t *topic.Topic, also logstore.Txn) error {
	v, ends := g.v, g.ends(t)
	ops := slices.Concat(also.Do, v.Deleting(t), g.moveCursors(t, ends))
	for _, s := range v.retryShards(ofTopic(retryPrefix, t.ID)) {
		ops = append(ops, logstore.DropShard(s.shard), logstore.Remove(s.key))
	}
	if !t.IsDeclared() {
		ops = append(ops, workersEndedAt(t, ends))
	}
	var declared topic.Spec
	if arguments, err := argumentsOf(t); err == nil {
		_ = (&Declaration{Arguments: arguments}).addSettings(&declared) // the declaration has checked them
	}
	if err := v.topics.EndGeneration(ctx, t, declared.Config, logstore.Txn{If: also.If, Do: ops}); err != nil {
		return err
	}
	deleted := v.latest(t)
	if !deleted.IsDeletedQueue() {
		return nil
	}
	if err := v.router.UnbindAll(ctx, deleted); !errors.Is(err, logstore.ErrConflict) {
		return err
	}
	return nil // a new declaration has removed the bindings
}

// skipLate moves the cursors of a deleted queue past the messages that were routed to it before the
// deletion, but stored after it. They end at the first record that a Kafka or MQTT client has
// written, because only those clients still reach the topic.
func (g generations) skipLate(ctx context.Context, t *topic.Topic) error {
	v := g.v
	first, err := g.firstOffsets(t)
	if err != nil || slices.Equal(first, g.ends(t)) {
		return err
	}
	if err := v.awaitReadable(ctx); err != nil {
		return err
	}
	f, after := v.finders.Get().(*finder), slices.Clone(first)
	defer v.recycle(f)
	for part, sh := range t.Shards {
		for it, err := range f.between(v.store, sh, first[part], maxOffset) {
			if err != nil || !message.IsFromAMQP(it.rec) { // an unreadable record stays for the next queue
				break
			}
			after[part] = it.offset + 1
		}
	}
	if !slices.Equal(first, after) {
		_, err = v.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{t.Unchanged()}, Do: g.moveCursors(t, after), FreesSpace: true})
	}
	return err
}

func (generations) moveCursors(t *topic.Topic, to []int64) (ops []logstore.Op) {
	for part, offset := range to {
		ops = append(ops, logstore.Put(newCursor(t.ID, part).key, number(uint64(offset))))
	}
	return ops
}

// firstOffsets returns the offsets at which the messages of a topic's generation begin, or nil if
// all records are its messages. It is only right for a stream or a deleted queue, whose cursors do
// not move.
func (g generations) firstOffsets(t *topic.Topic) ([]int64, error) {
	if t.Generation() == 0 {
		return nil, nil
	}
	cursors, err := g.v.readCursors(t)
	return positions(cursors), err
}

// hasEnded reports whether a Queue's generation has ended, although its topic still exists.
func (generations) hasEnded(q *Queue) bool {
	return !q.latestRules().topic.HasQueueOf(q.t)
}

// dismissEarlier cancels the consumers and claims that this node has from before a topic's
// generation.
func (g generations) dismissEarlier(t *topic.Topic) {
	if t.Generation() > 0 {
		g.v.deletedElsewhere(t.ID, t.Generation()-1)
	}
}

// queueOf returns the queue of an index record, or a *topic.UnknownIDError if it is deleted.
func (g generations) queueOf(e *claims.Entry, id topic.ID) (*Queue, error) {
	q, err := g.v.queueByID(id)
	if err == nil && q.t.Generation() != e.Generation {
		return nil, &topic.UnknownIDError{ID: id}
	}
	return q, err
}

// redeclare makes a deleted queue's topic the declared queue. The error matches
// logstore.ErrConflict if the topic has changed meanwhile.
func (g generations) redeclare(ctx context.Context, t *topic.Topic, d Declaration) (*topic.Topic, error) {
	v := g.v
	s, err := v.specOf(d)
	if err != nil {
		return nil, err
	}
	if d.Exclusive || declaresStream(d.Arguments) && len(t.Shards) > 1 {
		if v.topics.IsUnread(t) { // the declaration starts again, and finds the name free
			return nil, cmp.Or(v.topics.Delete(ctx, t, t.Unchanged()), logstore.ErrConflict)
		}
		return nil, withReason(&InUseError{t.Namespace, t.Name}, "the deleted queue of this name keeps records for Kafka or MQTT clients, "+
			"so it cannot become an exclusive queue or a stream; use another name, or run 'polylog topic delete'")
	}
	if err := v.applyVhostRules(&s, d, false); err != nil {
		return nil, err
	}
	if err := v.router.UnbindAll(ctx, t); err != nil { // the deletion may have been interrupted
		return nil, err
	}
	if err := g.skipLate(ctx, t); err != nil {
		return nil, err
	}
	return v.shares.adoptWith(ctx, t, s)
}

// removeFinished deletes the topics of deleted queues that have no record left. Each stays for the
// replay window at least, so that a redeclaration does not reset the offsets of a reader that has
// caught up.
func (s *SettledSweeper) removeFinished(ctx context.Context, withRetention bool) (failed error) {
	v, oldest := s.v, s.v.now().Add(-max(s.ReplayWindow, leaseMin)).UnixMilli()
	var finished []*topic.Topic
	for _, t := range s.topics {
		if t.IsDeletedQueue() && t.DeletedAt() <= oldest && !t.Importing && (withRetention || !v.hasRecords(t)) {
			finished = append(finished, t)
		}
	}
	errs := make([]error, len(finished))
	logstore.InParallel(v.spawn, deletedAtOnce, len(finished), func(i int) {
		if err := (generations{v}).removeTopic(ctx, finished[i]); !isOvertaken(err) && !isUnknown(err) {
			errs[i] = err
		}
	})
	return cmp.Or(errs...)
}

// removeTopic deletes a deleted queue's topic if it is empty. It keeps a topic that producers and
// readers have gone on using.
func (g generations) removeTopic(ctx context.Context, t *topic.Topic) error {
	if err := g.skipLate(ctx, t); err != nil {
		return err
	}
	ends := g.ends(t)
	first, err := g.firstOffsets(t)
	if err != nil || g.v.hasRecords(t) {
		return err
	}
	if !slices.Equal(first, ends) {
		if read, err := g.v.attached.hasReaders(t); read || err != nil {
			return err
		}
	}
	still := []logstore.Condition{t.Unchanged()}
	for part, sh := range t.Shards[:min(len(t.Shards), topic.MovedPartitionsMax)] {
		still = append(still, logstore.NextIs(sh, ends[part]))
	}
	return g.v.topics.Delete(ctx, t, still...)
}
