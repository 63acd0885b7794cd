package partition

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// A gap is a range of offsets that a restore has skipped, because lost records may have had them.
// The log stores it as a batch without records, whose offsets are then deleted.

const (
	gapsPrefix = "gap/" // <shard>: the first offset and the end of each gap, ascending
	// gapsMax bounds a partition's gaps. A forgotten one looks like removed messages.
	gapsMax = 64
	// gapsAtOnce is the number of partitions in one transaction.
	gapsAtOnce = 256
)

// Gaps returns a partition's gaps in ascending order. No two are adjacent.
func Gaps(s *logstore.Store, sh logstore.Shard) (gaps []logstore.Range) {
	value, _ := s.Get(keyOf(gapsPrefix, sh))
	for pair := range slices.Chunk(value, 16) {
		gaps = append(gaps, logstore.Range{From: numberAt(pair, 0), To: numberAt(pair, 1)})
	}
	return gaps
}

// Skipped counts the offsets at from <= offset < to that lie in gaps.
func Skipped(s *logstore.Store, sh logstore.Shard, from, to int64) (n int64) {
	for _, gap := range Gaps(s, sh) {
		n += max(min(gap.To, to)-max(gap.From, from), 0)
	}
	return n
}

// GapAt returns the gap that contains an offset or ends at it.
func GapAt(s *logstore.Store, sh logstore.Shard, offset int64) (_ logstore.Range, found bool) {
	for _, gap := range Gaps(s, sh) {
		if gap.From <= offset && offset <= gap.To {
			return gap, true
		}
	}
	return logstore.Range{}, false
}

// BeginGaps appends a gap of less than 2^31 offsets to each partition. A transaction cannot delete
// what it appends, so FinishGaps must follow, even after an error or a crash. Nothing else may use
// the log until then.
func BeginGaps(ctx context.Context, s *logstore.Store, shards []logstore.Shard, size int64) error {
	for some := range slices.Chunk(shards, gapsAtOnce) {
		txn := logstore.Txn{Wait: logstore.Relaxed, Bookkeeping: true}
		for _, sh := range some {
			end, err := s.Next(sh)
			if err != nil {
				return err
			}
			txn.Do = append(txn.Do, logstore.AppendBatch(sh, record.Empty(end, end+size-1, -1, nil)),
				logstore.Put(keyOf(gapsPrefix, sh), encodeGaps(Gaps(s, sh), logstore.Range{From: end, To: end + size})))
		}
		if _, err := s.Commit(ctx, txn); err != nil {
			return err
		}
	}
	return nil
}

func encodeGaps(gaps []logstore.Range, added logstore.Range) (value []byte) {
	if last := len(gaps) - 1; last >= 0 && gaps[last].To == added.From {
		gaps[last].To = added.To
	} else {
		gaps = append(gaps, added)
	}
	for _, gap := range gaps[max(len(gaps)-gapsMax, 0):] {
		value = appendNumbers(value, gap.From, gap.To)
	}
	return value
}

// FinishGaps deletes the offsets of all gaps that still count as records.
func FinishGaps(ctx context.Context, s *logstore.Store) error {
	var ops []logstore.Op
	s.Scan(gapsPrefix, func(key string, _ []byte) bool {
		sh := logstore.Shard(numberAt([]byte(key[len(gapsPrefix):]), 0))
		for _, gap := range Gaps(s, sh) {
			if live, _ := s.LiveBetween(sh, gap.From, gap.To); live > 0 { // a deleted partition has none
				ops = append(ops, logstore.Delete(sh, gap))
			}
		}
		return true
	})
	for some := range slices.Chunk(ops, gapsAtOnce) {
		if _, err := s.Commit(ctx, logstore.Txn{Do: some, Wait: logstore.Relaxed, FreesSpace: true}); err != nil {
			return err
		}
	}
	return nil
}
