package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Messages move between cursors, claims, returned records and retries all the time. Whoever needs
// a consistent picture of them reads all as of one logstore.Moment.

// atMoment calls read with the log as it is now. It begins again with a later moment if a record
// or an idle retry shard has gone meanwhile.
func (v *View) atMoment(ctx context.Context, read func(*logstore.Moment) error) error {
	for {
		err := read(v.store.Moment())
		dropped, isDropped := errors.AsType[*logstore.UnknownShardError](err)
		if !errors.Is(err, logstore.ErrCleaned) && (!isDropped || dropped.Shard == v.index) {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// indexRecord is a parsed record of the index topic.
type indexRecord struct {
	claims.Entry
	offset int64
	queue  topic.ID
	spans  []claims.Span
}

// eachEntry visits the index records of the queues for which of is true.
func (v *View) eachEntry(ctx context.Context, m *logstore.Moment, of func(topic.ID) bool, visit func(indexRecord) error) error {
	return m.EachAt(ctx, v.index, func(offset int64, rec record.Record) error {
		if id, ok := claims.TopicOf(rec.Value); ok && !of(id) {
			return nil // parsing is far dearer
		}
		e, id, spans, err := claims.Parse(rec.Value)
		if err != nil || !of(id) {
			return err
		}
		return visit(indexRecord{e, offset, id, spans})
	})
}

func onlyQueue(id topic.ID) func(topic.ID) bool {
	return func(other topic.ID) bool { return other == id }
}

func everyQueue(topic.ID) bool { return true }
