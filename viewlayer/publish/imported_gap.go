package publish

import (
	"context"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A gap in a partition without records moves the partition's start, for example if the source's
// first records are deleted or aborted. A consumer that waits there would be out of range, and skip
// to the end. The gap is therefore stored next to the import key, as two uvarints, and stays in
// range until the first record is deleted. The consumer may not fetch before the import ends.

func gapKey(importKey string) string { return importKey + "g" }

func storedGap(s *logstore.Store, importKey string) (gap logstore.Range) {
	value, _ := s.Get(gapKey(importKey))
	from, n := binary.Uvarint(value)
	to, _ := binary.Uvarint(value[max(n, 0):])
	return logstore.Range{From: int64(from), To: int64(to)}
}

// NoteGap announces offsets that have no record. Call it before Store passes them.
func (im *Import) NoteGap(ctx context.Context, gap logstore.Range) error {
	if live, _ := im.store.Live(im.shard); live > 0 || gap.From < im.end || gap.From >= gap.To || !im.store.AllHaveRevision(revision.ImportedGaps) {
		return nil
	}
	if before := storedGap(im.store, im.key); before.From <= gap.From && gap.From <= before.To {
		gap = logstore.Range{From: before.From, To: max(gap.To, before.To)}
	}
	value := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(gap.From)), uint64(gap.To))
	_, err := im.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{im.topic.Unchanged()}, Do: []logstore.Op{logstore.Put(gapKey(im.key), value)}, Wait: logstore.Relaxed,
	})
	return err
}

// ImportedStart returns the lowest offset that is in range in a partition that begins at first.
func ImportedStart(s *logstore.Store, t *topic.Topic, partition int, first int64) int64 {
	if gap := storedGap(s, t.ImportKey(partition)); first <= gap.To {
		return min(first, gap.From)
	}
	return first
}
