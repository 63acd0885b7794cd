package publish

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// batches are the record batches of a write batch, in the order in which they are appended. A
// message may only join a batch that is the newest for all of the batch's shards. This keeps each
// shard's messages in order.
type batches struct {
	list    []*batch // the first n are in use
	n       int
	newest  map[logstore.Shard]*batch
	last    *batch // caches the last result of open or begin
	appends int    // append operations needed: one per shard and batch
}

// batch is a record batch for one shard, or shared by several.
type batch struct {
	shards   []logstore.Shard
	records  *record.Builder
	refused  []candidate // during an admission
	overlaps batchOverlaps
	closed   bool // no more messages may be added
	required bool // the transaction must fail if the shard was dropped
}

// reusedBatchesMax is the maximum number of batches that reset keeps for reuse.
const reusedBatchesMax = 64

// open returns the open batch for exactly these shards, or nil. The shards must be distinct.
func (l *batches) open(shards []logstore.Shard) *batch {
	if l.last != nil && !l.last.closed && slices.Equal(l.last.shards, shards) {
		return l.last
	}
	b := l.newest[shards[0]]
	if b == nil || b.closed || len(b.shards) != len(shards) {
		return nil
	}
	for _, sh := range shards[1:] {
		if l.newest[sh] != b {
			return nil
		}
	}
	l.last = b
	return b
}

func (l *batches) begin(shards []logstore.Shard) *batch {
	if l.n == len(l.list) {
		l.list = append(l.list, &batch{records: record.NewBuilder()})
	}
	if l.newest == nil {
		l.newest = map[logstore.Shard]*batch{}
	}
	b := l.list[l.n]
	b.shards = append(b.shards[:0], shards...)
	b.records.Reset()
	b.overlaps.reset()
	b.closed, b.required = false, false
	for _, sh := range shards {
		l.newest[sh] = b
	}
	l.n++
	l.appends += len(shards)
	l.last = b
	return b
}

// builder returns the builder of the open batch for these shards, and starts a batch if needed.
func (l *batches) builder(shards ...logstore.Shard) *record.Builder {
	if b := l.open(shards); b != nil {
		return b.records
	}
	return l.begin(shards).records
}

func (l *batches) hasAny(shards []logstore.Shard) bool {
	return slices.ContainsFunc(shards, func(sh logstore.Shard) bool { return l.newest[sh] != nil })
}

func (l *batches) appendOps(ops []logstore.Op) ([]logstore.Op, error) {
	for _, b := range l.list[:l.n] {
		if b.records.Len() == 0 || len(b.shards) == 0 {
			continue
		}
		built, err := b.records.Build()
		if err != nil {
			return ops, fmt.Errorf("storing messages: %w", err)
		}
		if b.overlaps.omitted != nil {
			if ops, err = b.appendRemaining(ops, built); err != nil {
				return ops, err
			}
			continue
		}
		if len(b.refused) > 0 {
			if ops, err = b.appendAdmitted(ops, built); err != nil {
				return ops, err
			}
			continue
		}
		ops = append(ops, logstore.AppendBatch(b.shards[0], built))
		for _, sh := range b.shards[1:] {
			ops = append(ops, logstore.ShareBatch(sh, built))
		}
	}
	return ops, nil
}

// lacksRequired reports whether the shard of a required batch was dropped.
func (l *batches) lacksRequired(s *logstore.Store) bool {
	return slices.ContainsFunc(l.list[:l.n], func(b *batch) bool {
		if !b.required || len(b.shards) == 0 {
			return false
		}
		_, err := s.Live(b.shards[0])
		return err != nil
	})
}

// dropDeleted removes deleted shards from all batches.
func (l *batches) dropDeleted(s *logstore.Store) (dropped bool) {
	for sh := range l.newest {
		if _, err := s.Live(sh); err != nil {
			delete(l.newest, sh)
			dropped = true
		}
	}
	for _, b := range l.list[:l.n] {
		b.shards = slices.DeleteFunc(b.shards, func(sh logstore.Shard) bool { return l.newest[sh] == nil })
	}
	return dropped
}

func (l *batches) reset() {
	if len(l.list) > reusedBatchesMax {
		clear(l.list[reusedBatchesMax:])
		l.list = l.list[:reusedBatchesMax]
	}
	clear(l.newest)
	l.n, l.last, l.appends = 0, nil, 0
}
