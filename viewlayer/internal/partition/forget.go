package partition

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

// forgottenAtOnce keeps a removal small enough for the reserve of a full disk.
const forgottenAtOnce = 1024

// ForgetDeleted removes the keys of deleted partitions, and the aborted ranges from before a time
// that lie before the first record. For Removed, it keeps the latest of those in each partition, if
// they are from after sparedAfter.
func ForgetDeleted(ctx context.Context, s *logstore.Store, beforeMillis int64, spared int, sparedAfter int64) error {
	passed := map[logstore.Shard][]int64{} // the ends of the ranges before the first record
	s.Scan(abortedPrefix, func(key string, value []byte) bool {
		sh, r := parseAborted(key, value)
		if live, err := s.LiveBetween(sh, 0, r.To); err == nil && live == 0 {
			passed[sh] = append(passed[sh], r.To)
		}
		return true
	})
	for _, ends := range passed {
		slices.Sort(ends)
	}
	err := forget(ctx, s, abortedPrefix, func(sh logstore.Shard, r logstore.Range, at int64) bool {
		_, err := s.Next(sh)
		last := len(passed[sh]) - 1
		if at > sparedAfter {
			last -= spared
		}
		return err != nil || last >= 0 && r.To <= passed[sh][last] && at < beforeMillis
	})
	var ops []logstore.Op
	for _, prefix := range []string{forgottenPrefix, markersPrefix, gapsPrefix} {
		s.Scan(prefix, func(key string, _ []byte) bool {
			if _, err := s.Next(logstore.Shard(numberAt([]byte(key[len(prefix):]), 0))); err != nil {
				ops = append(ops, logstore.Remove(key))
			}
			return true
		})
	}
	for some := range slices.Chunk(ops, forgottenAtOnce) {
		if err == nil {
			_, err = s.Commit(ctx, logstore.Txn{Do: some, Wait: logstore.Relaxed})
		}
	}
	return err
}

// Compact compacts a partition up to how.End, which lies below all open transactions. Aborted
// records replace no others and are deleted. Markers are deleted together with tombstones, except
// one at the offset last. It returns how many records it has deleted, also with an error.
func Compact(ctx context.Context, s *logstore.Store, sh logstore.Shard, how logstore.Compaction, last int64) (int64, error) {
	isVoid := func(b record.Batch) bool {
		_, aborted := AbortedSince(s, sh, b)
		return aborted || b.Control() && b.BaseOffset() < min(how.TombstonesBefore, last)
	}
	deleted, err := s.CompactKeysWithout(ctx, sh, how, isVoid)
	if err != nil {
		return deleted, err
	}
	return deleted, forget(ctx, s, keyOf(abortedPrefix, sh), func(_ logstore.Shard, r logstore.Range, _ int64) bool { return r.To <= how.End })
}

func forget(ctx context.Context, s *logstore.Store, prefix string, isDue func(sh logstore.Shard, r logstore.Range, at int64) bool) (err error) {
	f := forgetting{store: s}
	s.Scan(prefix, func(key string, value []byte) bool {
		sh, r := parseAborted(key, value)
		if !isDue(sh, r, numberAt(value, 1)) {
			return true
		}
		if sh != f.shard || len(f.ops) == forgottenAtOnce {
			err = f.commit(ctx)
		}
		f.shard, f.end, f.ops = sh, max(f.end, r.To), append(f.ops, logstore.Remove(key))
		return err == nil
	})
	if err != nil {
		return err
	}
	return f.commit(ctx)
}

func parseAborted(key string, value []byte) (logstore.Shard, logstore.Range) {
	numbers := []byte(key[len(abortedPrefix):])
	return logstore.Shard(numberAt(numbers, 0)), logstore.Range{From: numberAt(value, 0), To: numberAt(numbers, 2)}
}

// forgetting is the removal of some aborted ranges of one shard.
type forgetting struct {
	store *logstore.Store
	shard logstore.Shard
	end   int64 // the highest end of the ranges
	ops   []logstore.Op
}

func (f *forgetting) commit(ctx context.Context) error {
	if len(f.ops) == 0 {
		return nil
	}
	key := keyOf(forgottenPrefix, f.shard)
	was, _ := f.store.Get(key)
	_, err := f.store.Commit(ctx, logstore.Txn{
		If:   []logstore.Condition{logstore.KeyUnchanged(key, was)},
		Do:   append(f.ops, logstore.Put(key, appendNumbers(nil, max(f.end, numberAt(was, 0))))),
		Wait: logstore.Relaxed,
	})
	f.ops, f.end = nil, 0
	if errors.Is(err, logstore.ErrConflict) {
		return nil // another node removed some first; the next round removes the rest
	}
	return err
}
