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

// ForgetDeleted removes the aborted ranges from before a time that have no records left, and the
// keys of deleted partitions.
func ForgetDeleted(ctx context.Context, s *logstore.Store, beforeMillis int64) error {
	err := forget(ctx, s, abortedPrefix, func(sh logstore.Shard, r logstore.Range, at int64) bool {
		live, err := s.LiveBetween(sh, r.From, r.To)
		return err != nil || live == 0 && at < beforeMillis
	})
	var ops []logstore.Op
	for _, prefix := range []string{forgottenPrefix, markersPrefix} {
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
// records replace no others and are deleted. Markers are deleted together with tombstones. It
// returns how many records it has deleted, also with an error.
func Compact(ctx context.Context, s *logstore.Store, sh logstore.Shard, how logstore.Compaction) (int64, error) {
	isVoid := func(b record.Batch) bool {
		_, aborted := AbortedSince(s, sh, b)
		return aborted || b.Control() && b.BaseOffset() < how.TombstonesBefore
	}
	deleted, err := s.CompactKeysWithout(ctx, sh, how, isVoid)
	if err != nil {
		return deleted, err
	}
	return deleted, forget(ctx, s, keyOf(abortedPrefix, sh), func(_ logstore.Shard, r logstore.Range, _ int64) bool { return r.To <= how.End })
}

// forget removes the aborted ranges under a prefix that are due.
func forget(ctx context.Context, s *logstore.Store, prefix string, isDue func(sh logstore.Shard, r logstore.Range, at int64) bool) (err error) {
	f := forgetting{store: s}
	s.Scan(prefix, func(key string, value []byte) bool {
		numbers := []byte(key[len(abortedPrefix):])
		sh, r := logstore.Shard(numberAt(numbers, 0)), logstore.Range{From: numberAt(value, 0), To: numberAt(numbers, 2)}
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

// forgetting is the removal of some aborted ranges of one shard.
type forgetting struct {
	store *logstore.Store
	shard logstore.Shard
	end   int64 // the highest of the ranges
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
		return nil // another node was faster; the next round finds what is left
	}
	return err
}
