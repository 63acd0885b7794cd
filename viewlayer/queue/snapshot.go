package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Messages constantly move between cursors, claims, requeue records and retries. For a consistent
// view, all of these must be read from one snapshot, a logstore.Moment.

// snapshot is a snapshot of the log. places has the ranges of the index topic in which the chosen
// queues have their records.
type snapshot struct {
	*logstore.Moment
	index  logstore.Shard
	queues map[topic.ID]bool // nil: all
	places []logstore.Range
}

// snapshotOf returns a snapshot of the log for the given queues, or for all if none is given.
func (v *View) snapshotOf(queues []topic.ID) (m *snapshot, err error) {
	if len(queues) == 0 {
		return &snapshot{Moment: v.store.Moment(), index: v.index, places: []logstore.Range{{To: maxOffset}}}, nil
	}
	m = &snapshot{index: v.index, queues: make(map[topic.ID]bool, len(queues))}
	for _, id := range queues {
		m.queues[id] = true
	}
	m.Moment, m.places, err = v.directory.locate(v, queues)
	return m, err
}

// atSnapshot calls read with a snapshot for the queues. It retries with a newer snapshot if a
// record or an idle retry shard was removed in the meantime.
func (v *View) atSnapshot(ctx context.Context, read func(*snapshot) error, queues ...topic.ID) error {
	for {
		m, err := v.snapshotOf(queues)
		if err == nil {
			err = read(m)
		}
		dropped, isDropped := errors.AsType[*logstore.UnknownShardError](err)
		if !errors.Is(err, logstore.ErrCleaned) && (!isDropped || dropped.Shard == v.index) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

type indexRecord struct {
	claims.Entry
	offset int64
	queue  topic.ID
	spans  []claims.Span
}

// eachEntry visits the index records of the snapshot's queues, in the order of their offsets.
func (m *snapshot) eachEntry(ctx context.Context, visit func(indexRecord) error) error {
	for _, place := range m.places {
		err := m.EachIn(ctx, m.index, place, func(offset int64, rec record.Record) error {
			if id, ok := claims.TopicOf(rec.Value); ok && !m.isAbout(id) {
				return nil // skip the expensive parsing
			}
			e, id, spans, err := claims.Parse(rec.Value)
			if err != nil || !m.isAbout(id) {
				return err
			}
			return visit(indexRecord{e, offset, id, spans})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *snapshot) isAbout(id topic.ID) bool { return m.queues == nil || m.queues[id] }
