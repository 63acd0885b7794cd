package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// NoteRestore flags the waiting messages of a restored log as redelivered, because consumers may
// have processed them after the backup. Nothing else may use the log meanwhile.
func NoteRestore(ctx context.Context, topics *topic.Catalog) error {
	v := &View{store: topics.Store(), topics: topics}
	v.shares.v = v
	if err := v.writeRedeliveryMarks(ctx, true); err != nil {
		return err
	}
	return v.flagRequeued(ctx)
}

// flagRequeued sets the delivery count to 1 for messages that were requeued without being
// delivered. The cursor has already passed them, so no stored redeliveredBelow would cover them.
func (v *View) flagRequeued(ctx context.Context) error {
	index, err := v.indexTopic(ctx)
	if err != nil {
		return err
	}
	v.index = index.Shards[0]
	from, next, err := v.store.Bounds(v.index)
	if err != nil {
		return err
	}
	isUnsent := func(s claims.Span) bool { return s.Acquired == 0 }
	walk := indexReader{v: v}
	return walk.each(from, next, func(offset int64, value []byte) error {
		e, id, spans, err := claims.Parse(value)
		if err != nil || e.Kind != claims.KindReturned || !slices.ContainsFunc(spans, isUnsent) {
			return err
		}
		t, err := v.findID(id)
		if errtype.Is[*topic.UnknownIDError](err) || err == nil && t.Generation() != e.Generation {
			return nil // Open removes the records of deleted queues
		} else if err != nil {
			return err
		}
		for i := range spans {
			spans[i].Acquired = max(spans[i].Acquired, 1)
		}
		var w claims.Writer
		w.Reset()
		w.Add(e.Kind, claims.SubjectOf(t), e.Partition, spans, claims.Stamp(e.Node, e.Epoch), e.Time)
		flagged, err := w.Op(v.index)
		if err == nil {
			_, err = v.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{flagged, logstore.Delete(v.index, one(offset))}, Bookkeeping: true})
		}
		return err
	})
}

// withoutGaps removes from spans the offsets that a restore skipped. In a requeue record they would
// count as ready messages.
func (v *View) withoutGaps(sh logstore.Shard, spans []claims.Span) (rest []claims.Span) {
	gaps := partition.Gaps(v.store, sh)
	for _, sp := range spans {
		for _, gap := range gaps {
			before := sp
			before.End, sp.First = min(sp.End, gap.From), max(sp.First, gap.To)
			rest = append(rest, before)
		}
		rest = append(rest, sp)
	}
	return slices.DeleteFunc(rest, func(sp claims.Span) bool { return sp.First >= sp.End })
}
