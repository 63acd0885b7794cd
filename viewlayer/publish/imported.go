package publish

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The log assigns consecutive offsets. To reproduce a gap in the source's offsets (a hole), an
// import appends a batch that covers the gap, and then deletes those offsets. This takes two
// transactions, because a transaction cannot delete what it appends. The partition's import key
// holds the end offset and the holes that are not deleted yet:
//
//	uvarint end, then for each hole: uvarint distance from the hole before, uvarint length
//
// If the key's end offset differs from the shard's, another writer has appended records.

const (
	stepBatches = 8192 // an import commits after this many batches, or stepHoles holes
	stepHoles   = 16384
	fillerSpan  = 1 << 30 // the most offsets that one empty batch covers
	// coveredGap is the largest offset gap that is filled by extending the previous batch. This avoids
	// an empty batch for every Kafka transaction marker.
	coveredGap = 1 << 16
	// startMax limits an offset gap at the start of a partition, which only costs empty batches.
	// holeMax limits later gaps, which also add about one byte per 5,000 offsets to every checkpoint.
	startMax, holeMax = 1 << 45, 1 << 34
)

// Import stores records in one partition at their original offsets, without waiting for an fsync.
// It is not safe for concurrent use.
type Import struct {
	store *logstore.Store
	topic *topic.Topic
	shard logstore.Shard
	key   string

	stored, end int64 // the end offset without and with the pending ops
	ops         []logstore.Op
	holes       []logstore.Range
}

// ImportedEnd returns the offset up to which a partition is imported.
func ImportedEnd(s *logstore.Store, t *topic.Topic, partition int) int64 {
	value, _ := s.Get(t.ImportKey(partition))
	end, _ := binary.Uvarint(value)
	return int64(end)
}

// OpenImport continues the import of a partition at the offset from, and deletes the holes that a
// crash has left. The error is a *topic.ImportError, the store's, or matches logstore.ErrConflict
// if the partition ends elsewhere.
func OpenImport(ctx context.Context, s *logstore.Store, t *topic.Topic, partition int, from int64) (*Import, error) {
	if !t.Importing || partition < 0 || partition >= len(t.Shards) {
		return nil, &topic.ImportError{Name: t.Name, Reason: fmt.Sprintf("has no partition %d that is being imported", partition)}
	}
	im := &Import{store: s, topic: t, shard: t.Shards[partition], key: t.ImportKey(partition)}
	next, err := s.Next(im.shard) // read before the key, which a concurrent import may advance
	value, _ := s.Get(im.key)
	switch im.decode(value); {
	case err != nil:
		return nil, err
	case next > im.end:
		return nil, im.refuse("received records from another writer during the import; delete it and import it again")
	case from != im.end:
		return nil, fmt.Errorf("%w: partition %d of '%s' is imported up to offset %d, not %d", logstore.ErrConflict, partition, t.Name, im.end, from)
	}
	return im, im.deleteHoles(ctx)
}

func (im *Import) refuse(format string, args ...any) error {
	return &topic.ImportError{Name: im.topic.Name, Reason: fmt.Sprintf(format, args...)}
}

// Store stores batches and advances the partition's end offset to the argument to. The batches must
// be in ascending order and below that offset. Store clears their producer IDs in place, because
// another broker assigned them.
func (im *Import) Store(ctx context.Context, batches []record.Batch, to int64) error {
	for i, b := range batches {
		following := to
		if i+1 < len(batches) {
			following = batches[i+1].BaseOffset()
		}
		if b.Control() || b.BaseOffset() < im.end || b.LastOffset() >= following {
			return im.refuse("cannot import the batch at offset %d: it is a transaction marker or overlaps another batch", b.BaseOffset())
		}
		if err := im.skipTo(ctx, b.BaseOffset()); err != nil {
			return err
		}
		if following-b.LastOffset() > coveredGap || following-b.BaseOffset() > fillerSpan {
			following = b.LastOffset() + 1
		}
		if err := im.add(ctx, b, following); err != nil {
			return err
		}
		if len(im.ops) >= stepBatches || len(im.holes) >= stepHoles {
			if err := im.commit(ctx); err != nil {
				return err
			}
		}
	}
	if err := im.skipTo(ctx, to); err != nil {
		return err
	}
	return im.commit(ctx)
}

// add validates a batch, extends its offset range up to end, and queues it for the next commit.
func (im *Import) add(ctx context.Context, b record.Batch, end int64) error {
	var newest int64
	limits := record.Limits{Newest: &newest, Each: func(offset, _ int64, _ record.Record) error {
		im.holeTo(offset)
		im.end++
		return nil
	}}
	err := Validate(b, limits, func(bytes int, work func() error) error {
		return im.store.Memory().Run(ctx, budget.Scratch, 1, func(memory *budget.Reservation) error {
			if err := memory.Admit(bytes); err != nil {
				return err
			}
			return work()
		})
	})
	if err != nil {
		return cmp.Or(ctx.Err(), im.refuse("cannot import a batch: %v", err))
	}
	im.holeTo(end)
	if b.Count() > 0 && newest != b.MaxTimestamp() { // searches by time and retention trust the header
		record.SetMaxTimestamp(b.Bytes(), newest)
	}
	record.Detach(b.Bytes(), end-1)
	im.ops = append(im.ops, logstore.AppendBatch(im.shard, b))
	return nil
}

// holeTo advances im.end to offset, and records the skipped range as a hole.
func (im *Import) holeTo(offset int64) {
	if n := len(im.holes); n > 0 && im.holes[n-1].To == im.end {
		im.holes[n-1].To = offset
	} else if offset > im.end {
		im.holes = append(im.holes, logstore.Range{From: im.end, To: offset})
	}
	im.end = offset
}

// skipTo fills the gap up to offset with empty batches.
func (im *Import) skipTo(ctx context.Context, offset int64) error {
	gap := offset - im.end
	if gap > holeMax {
		if err := im.commit(ctx); err != nil {
			return err
		}
		if live, _ := im.store.Live(im.shard); live > 0 || gap > startMax { // a deleted topic fails later
			return im.refuse("cannot skip %d offsets: the limit is %d, and %d in a partition without records", gap, holeMax, startMax)
		}
	}
	for im.end < offset {
		to := min(offset, im.end+fillerSpan)
		im.ops = append(im.ops, logstore.AppendBatch(im.shard, record.Empty(im.end, to-1, -1, nil)))
		im.holeTo(to)
	}
	return nil
}

func (im *Import) commit(ctx context.Context) error {
	if len(im.ops) == 0 {
		return nil
	}
	if err := im.commitProgress(ctx, logstore.Txn{Do: im.ops}, im.holes); err != nil {
		return err
	}
	im.ops = nil
	return im.deleteHoles(ctx)
}

func (im *Import) deleteHoles(ctx context.Context) error {
	if len(im.holes) == 0 {
		return nil
	}
	txn := logstore.Txn{FreesSpace: true}
	for rest := im.holes; len(rest) > 0; {
		n := min(len(rest), logstore.MaxRanges)
		txn.Do, rest = append(txn.Do, logstore.Delete(im.shard, rest[:n]...)), rest[n:]
	}
	im.holes = nil
	return im.commitProgress(ctx, txn, nil)
}

// commitProgress commits txn and updates the import key. The key needs no condition: its end offset
// only changes together with the shard's, and concurrent imports that delete the same holes write
// the same value.
func (im *Import) commitProgress(ctx context.Context, txn logstore.Txn, holes []logstore.Range) error {
	value, last := binary.AppendUvarint(nil, uint64(im.end)), int64(0)
	for _, h := range holes {
		value, last = binary.AppendUvarint(binary.AppendUvarint(value, uint64(h.From-last)), uint64(h.To-h.From)), h.To
	}
	txn.If = []logstore.Condition{im.topic.Unchanged(), logstore.NextIs(im.shard, im.stored)}
	txn.Do, txn.Wait = append(txn.Do, logstore.Put(im.key, value)), logstore.Relaxed
	_, err := im.store.Commit(ctx, txn)
	im.stored = im.end
	return err
}

func (im *Import) decode(rest []byte) {
	number := func() int64 {
		v, n := binary.Uvarint(rest)
		rest = rest[min(max(n, 1), len(rest)):]
		return int64(v)
	}
	im.end = number()
	im.stored = im.end
	for last := int64(0); len(rest) > 0; {
		from := last + number()
		last = from + number()
		im.holes = append(im.holes, logstore.Range{From: from, To: last})
	}
}
