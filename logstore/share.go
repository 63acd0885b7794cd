package logstore

import (
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// ShareBatch has the effect of AppendBatch. If the operation directly before it appends the same
// batch (the same memory, not equal bytes), the batch is stored and replicated once for both, and
// counts once against MaxTxn. Each shard has offsets and deletions of its own for the records.
func ShareBatch(sh Shard, b record.Batch) Op {
	return machine.Change{Kind: machine.OpAppend, Shared: true, Shard: sh, Batch: b}.Op()
}

// sharesAt reports whether operation i exists and uses the stored batch of the operation before it.
func (t *Txn) sharesAt(i int) bool {
	if i == 0 || i >= len(t.Do) || !t.change(i).Shared {
		return false
	}
	own, before := t.change(i).Batch.Bytes(), t.change(i-1).Batch.Bytes()
	return len(own) > 0 && len(own) == len(before) && &own[0] == &before[0]
}

// shares reports whether the transaction has a shared batch, and so needs format version 2.
func (t *Txn) shares() bool {
	for i := range t.Do {
		if t.sharesAt(i) {
			return true
		}
	}
	return false
}

// sharedEpoch is stored in a batch's leader epoch field to mark it as shared. The stored base
// offset is then valid only for the first shard. The batch's CRC covers neither field.
const sharedEpoch = 1

// storedEpoch returns the leader epoch that a batch has in a segment file.
func storedEpoch(shared bool) int32 {
	if shared {
		return sharedEpoch
	}
	return 0
}

// appendStored appends a batch to dst in its on-disk form.
func appendStored(dst []byte, b record.Batch, base int64, shared bool) []byte {
	at := len(dst)
	dst = append(dst, b.Bytes()...)
	record.SetBase(dst[at:], base, storedEpoch(shared))
	return dst
}

// isSharedAt reports whether b is a shared batch that matches the index entry. It compares span and
// timestamp, because the base offset differs between shards.
func isSharedAt(b record.Batch, l *segment.Loc) bool {
	return b.LeaderEpoch() == sharedEpoch && uint32(b.LastOffsetDelta())+1 == l.Span && b.MaxTimestamp() == l.MaxTime
}
