package queue

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An implicit topic stores a record where its producer has sent it, whatever its delay and priority.
// The queue that adopts the topic sorts those records: one transaction deletes some, and appends
// them where the queue would have stored them. All other records keep their offsets. A reader would
// get the copies as new records, so nothing is sorted if the topic has ever been read.
//
// The adoption's own transaction pauses the queue, and that pause is the only state. A copy never
// needs sorting, so any node can begin again at any time: each declaration does a part, and
// MoveKeeper does the rest (docs/decisions/0113-adoption-keeps-progress-and-age.md).

// sortSteps bounds the transactions of one declaration, and of one round of MoveKeeper.
const sortSteps = 128

// planSorting adds the pause to the spec of an adoption if records need sorting. If they cannot be
// sorted, it returns why.
func (v *View) planSorting(ctx context.Context, t *topic.Topic, s *topic.Spec, hasReaders bool) (hindrance string, err error) {
	if !v.hasRecords(t) {
		return "", nil
	}
	future := *s
	future.Config = map[string]string{}
	maps.Copy(future.Config, t.Config)
	maps.Copy(future.Config, s.Config)
	if err := v.awaitLatest(ctx); err != nil || !v.hasUnsorted(t, future.Preview()) {
		return "", err
	}
	cursors, err := v.readCursors(t)
	if err != nil {
		return "", err
	}
	unfetched, fetched := v.topics.WasFetched(t)
	u, taken := v.takersOf(t), slices.ContainsFunc(cursors, func(c cursor) bool { return c.raw != nil })
	switch {
	case hasReaders || fetched || taken || u.some() || u.shares || v.hasSubscribers(t):
		return "the topic has had readers, which would get the records twice", nil
	case !v.store.AllHaveRevision(revision.SortedAdoption):
		return "not all members of the cluster are upgraded, or storage.downgradable is on", nil
	case len(cursors) > topic.MovedPartitionsMax:
		return "the topic has too many partitions", nil
	}
	p := v.readPause(ofTopic(pausePrefix, t.ID))
	pausing := v.changePause(p, p.reasons()|pausedForSorting)
	s.With.If, s.With.Do = slices.Concat(s.With.If, pausing.If, u.noneCame), slices.Concat(s.With.Do, pausing.Do)
	s.With.If = append(s.With.If, unfetched)
	for _, c := range cursors {
		s.With.If = append(s.With.If, c.unchanged())
	}
	return "", nil
}

// hasUnsorted reports whether the start of a topic has a record that a queue would delay or rank.
// Most topics have none, and their adoption must stay quick whatever the backlog.
func (v *View) hasUnsorted(t, queue *topic.Topic) bool {
	var ranks *topic.Priorities // of the topic's partitions, which get the default priority
	if p := queue.Priorities; p != nil {
		ranks = &topic.Priorities{Max: p.Max, Default: p.Default}
	}
	if !queue.IsQueue() || !queue.Delays() && ranks == nil {
		return false
	}
	f := v.finders.Get().(*finder)
	defer v.recycle(f)
	var seen length
	for _, sh := range t.Shards {
		for it, err := range f.between(v.store, sh, 0, maxOffset) {
			if err != nil { // the record is in the bucket, or the queue's consumers meet the error too
				break
			}
			if delayOf(queue, it) > 0 || isMisplaced(ranks, 0, it) {
				return true
			}
			if seen = seen.plus(lengthOf(it)); seen.exceeds(expirySearch) {
				break
			}
		}
	}
	return false
}

// delayOf returns the milliseconds by which a queue delays a record. It delays only Kafka's.
func delayOf(queue *topic.Topic, it *item) int64 {
	if ms := message.DelayOf(it.rec); ms > 0 && queue.Delays() && message.IsFromKafka(it.rec) {
		return ms
	}
	return 0
}

func (v *View) noteUnsorted(t *topic.Topic, why string) {
	if why != "" {
		v.topics.NoteIncident(topic.IncidentUnsorted, t.Namespace, t.Name, 1, func() string { return why })
	}
}

// sorting is how far one sorter has come. The zero value is the beginning.
type sorting struct {
	ends []int64 // of the partitions; later records were stored by the queue's rules
	part int
	from int64
}

// sortAdopted goes on with the sorting for up to sortSteps, and resumes the queue at its end. A
// failure that would last ends the sorting too, because the consumers may have to make room.
func (q *Queue) sortAdopted(ctx context.Context, s *sorting) error {
	for range sortSteps {
		p := q.pause()
		if !p.has(pausedForSorting) {
			return nil
		}
		done, err := q.sortStep(ctx, s, p)
		switch {
		case errors.Is(err, logstore.ErrConflict):
		case isDeleted(q.goneOr(err)) || errors.As(err, new(*topic.UnknownError)):
			return nil
		case err != nil && (ctx.Err() != nil || isPassing(err)):
			return err
		case err != nil:
			q.v.log.Warnf("sorting the records that queue '%s' in vhost '%s' has adopted: %v", q.t.Name, q.t.Namespace, err)
			q.v.noteUnsorted(q.t, "their sorting has failed, and the log says why")
			return q.endSorting(ctx)
		case done:
			return q.endSorting(ctx)
		}
	}
	return nil
}

func isPassing(err error) bool {
	return errors.As(err, new(*logstore.UnavailableError)) || errors.As(err, new(*logstore.UnknownOutcomeError)) ||
		errors.Is(err, logstore.ErrClosed)
}

func (q *Queue) endSorting(ctx context.Context) error {
	if err := q.v.awaitReadable(ctx); err != nil { // or a take would miss the copies
		return err
	}
	for p := q.pause(); p.has(pausedForSorting); p = q.pause() {
		_, err := q.v.store.Commit(ctx, q.v.changePause(p, p.reasons()&^pausedForSorting))
		q.v.nudge(q.t.ID)
		if !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
	return nil
}

// sortStep sorts the next records, and reports whether all are sorted.
func (q *Queue) sortStep(ctx context.Context, s *sorting, p pause) (done bool, err error) {
	t := q.latestRules().topic
	if s.ends == nil {
		ends := q.ends()
		if err := q.v.awaitLatest(ctx); err != nil {
			return false, err
		}
		for _, sh := range t.Shards {
			s.ends = append(s.ends, ends[sh])
		}
	}
	for ; s.part < len(s.ends); s.part, s.from = s.part+1, 0 {
		if ranks := t.Priorities; ranks != nil && ranks.Of[s.part] != ranks.Default {
			continue // the partition was added for a priority
		}
		if s.from < s.ends[s.part] {
			return false, q.sortSome(ctx, s, p)
		}
		if partition.Held(q.v.store, t.Shards[s.part]) < s.ends[s.part] {
			q.v.noteUnsorted(t, "some were behind an open Kafka transaction")
		}
	}
	return true, nil
}

// sortSome sorts some records of a partition in one transaction.
func (q *Queue) sortSome(ctx context.Context, s *sorting, p pause) error {
	r, now, next := q.latestRules(), q.v.now().UnixMilli(), s.ends[s.part]
	t, sh, c := r.topic, r.topic.Shards[s.part], newCursor(q.t.ID, s.part)
	if err := c.read(q.v.store); err != nil { // only a purge that began before the adoption moves it
		return err
	}
	f := q.v.finders.Get().(*finder)
	defer q.v.recycle(f)
	f.patient = true
	ranked, delayed := builders[logstore.Shard]{}, builders[int64]{} // by target, and by arrival
	txn := logstore.Txn{If: []logstore.Condition{p.unchanged(), c.unchanged()}, Wait: logstore.Relaxed}
	var gone []int64
	var seen length
	for it, err := range f.between(q.v.store, sh, max(s.from, c.at), next) {
		if err != nil {
			return err
		}
		if seen.exceeds(length{takeMax, moveBytes}) {
			next = it.offset
			break
		}
		seen = seen.plus(length{1, storedBytes(it.rec)})
		arrival, _ := r.arrival(s.part, it) // never before the true one, so that no delay ends early
		switch delay := delayOf(t, it); {
		case delay > 0 && arrival+delay > now:
			delayed.add(arrival, it)
		case !isMisplaced(t.Priorities, s.part, it) || now >= r.deadline(s.part, it):
			continue // an expired message stays, because a copy's TTL would count anew
		default:
			priority := message.PriorityOf(it.rec)
			if err := q.v.topics.AddPriority(t, priority); err != nil {
				return err
			}
			ranked.add(t.PriorityShard(priority), it)
		}
		gone, txn.If = append(gone, it.offset), append(txn.If, logstore.Live(sh, it.offset))
	}
	if len(gone) > 0 {
		copies, err := q.v.appendsOf(ctx, t, s.part, ranked, delayed)
		if err != nil {
			return err
		}
		txn.Do = append(copies, logstore.Delete(sh, rangesOf(gone)...))
		if _, err := q.v.store.Commit(ctx, txn); err != nil {
			return err
		}
	}
	s.from = next
	return nil
}

func storedBytes(rec record.Record) int64 {
	n := len(rec.Key) + len(rec.Value)
	for it := rec.Headers(); it.Next(); {
		n += len(it.Header().Key) + len(it.Header().Value)
	}
	return int64(n)
}

// builders gathers copies of records in a batch for each key.
type builders[K comparable] map[K]*record.Builder

func (bs builders[K]) add(key K, it *item) {
	if bs[key] == nil {
		bs[key] = record.NewBuilder()
	}
	bs[key].Append(it.ts, it.rec.Key, it.rec.Value, it.rec.AppendHeaders(nil))
}

// appendsOf returns the operations that store the copies of a partition's records.
func (v *View) appendsOf(ctx context.Context, t *topic.Topic, part int, ranked builders[logstore.Shard], delayed builders[int64]) (ops []logstore.Op, err error) {
	for _, sh := range slices.Sorted(maps.Keys(ranked)) {
		batch, err := ranked[sh].Build()
		if err != nil {
			return nil, err
		}
		ops = append(ops, logstore.AppendBatch(sh, batch))
	}
	for _, arrival := range slices.Sorted(maps.Keys(delayed)) {
		inbox, err := publish.CreateInbox(ctx, v.store)
		if err != nil {
			return nil, err
		}
		batch, err := delayed[arrival].Build()
		if err != nil {
			return nil, err
		}
		envelopes, err := publish.Split(batch, t, int32(part), inbox, arrival)
		if err != nil {
			return nil, err
		}
		ops = append(ops, envelopes...)
	}
	return ops, nil
}
