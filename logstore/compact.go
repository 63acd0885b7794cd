package logstore

import (
	"context"
	"crypto/sha256"
	"errors"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Compaction holds the options of CompactKeys.
type Compaction struct {
	// From is the End of an earlier compaction: no two records below it have the same key.
	From int64
	// End is the first offset excluded from compaction. Excluded records are not deleted and do not
	// supersede older ones. 0 means the end of the shard.
	End int64
	// TombstonesBefore is the offset below which records with a key and a null value are deleted too.
	TombstonesBefore int64
	// MaxKeys limits the keys held in memory, at about 40 bytes each. A shard with more keys takes
	// several passes. The default is 1 million.
	MaxKeys int
}

const (
	compactRead   = 1 << 20
	compactRanges = 4096 // maximum ranges per Delete
)

// keyHash is the first 128 bits of a key's SHA-256, which is enough to rule out collisions.
type keyHash [16]byte

func hashKey(key []byte) (h keyHash) {
	sum := sha256.Sum256(key)
	copy(h[:], sum[:])
	return h
}

// CompactKeys deletes every record whose key has a newer record below how.End, and returns how many
// it deleted. Records without a key and control batches stay. Errors are those of Read and Commit.
func (s *Store) CompactKeys(ctx context.Context, sh Shard, how Compaction) (deleted int64, err error) {
	return s.CompactKeysWithout(ctx, sh, how, func(record.Batch) bool { return false })
}

// CompactKeysWithout is like CompactKeys, but also deletes each batch for which isVoid returns
// true. Records in those batches do not supersede older ones.
func (s *Store) CompactKeysWithout(ctx context.Context, sh Shard, how Compaction, isVoid func(record.Batch) bool) (deleted int64, err error) {
	if how.MaxKeys <= 0 {
		how.MaxKeys = 1 << 20
	}
	first, end, err := s.Bounds(sh)
	if err != nil {
		return 0, err
	}
	if how.End > 0 {
		end = min(end, how.End)
	}
	c := &compactor{s: s, sh: sh, how: how, isVoid: isVoid, newest: make(map[keyHash]int64)}
	c.buf.KeepDeleted = true
	for from := max(first, how.From); ; {
		clear(c.newest)
		passEnd := end
		err = c.each(ctx, from, end, func(it *record.Iter, void bool) bool {
			if void {
				return true
			}
			h := hashKey(it.Record().Key)
			if _, has := c.newest[h]; !has && len(c.newest) >= how.MaxKeys {
				passEnd = it.Offset()
				return false
			}
			c.newest[h] = it.Offset()
			return true
		})
		if err != nil {
			return c.deleted, err
		}
		if err = c.deleteOlder(ctx, passEnd); err != nil || passEnd == end {
			return c.deleted, err
		}
		from = passEnd
	}
}

// compactor is one run of CompactKeys.
type compactor struct {
	s       *Store
	sh      Shard
	how     Compaction
	isVoid  func(record.Batch) bool
	newest  map[keyHash]int64
	deleted int64
	ranges  []Range
	buf     Buffer
}

// each calls f for each live record in [from, end) that has a key or is in a void batch. It stops
// when f returns false.
func (c *compactor) each(ctx context.Context, from, end int64, f func(it *record.Iter, void bool) bool) error {
	for from < end {
		if err := ctx.Err(); err != nil {
			return err
		}
		chunk, err := c.s.Read(c.sh, from, compactRead, &c.buf)
		var out *OffsetRangeError
		if errors.As(err, &out) && out.First > from {
			from = out.First // trimmed meanwhile
			continue
		}
		if err != nil {
			return err
		}
		deleted := chunk.Deleted
		for _, b := range chunk.Batches {
			void := c.isVoid(b)
			if b.Control() && !void {
				continue
			}
			it := b.Iter(&c.buf.scratch)
			for it.Next() {
				for len(deleted) > 0 && deleted[0].To <= it.Offset() {
					deleted = deleted[1:]
				}
				isDeleted := len(deleted) > 0 && deleted[0].From <= it.Offset()
				if isDeleted || it.Offset() < from || it.Record().Key == nil && !void {
					continue
				}
				if it.Offset() >= end || !f(&it, void) {
					return nil
				}
			}
			if err := it.Err(); err != nil {
				return err
			}
		}
		if chunk.Next <= from {
			return nil
		}
		from = chunk.Next
	}
	return nil
}

// deleteOlder deletes the superseded records, void batches and expired tombstones before end.
func (c *compactor) deleteOlder(ctx context.Context, end int64) error {
	first, _, err := c.s.Bounds(c.sh)
	if err != nil {
		return err
	}
	var failed error
	err = c.each(ctx, first, end, func(it *record.Iter, void bool) bool {
		rec := it.Record()
		// Delete in offset order, so that a tombstone is never removed before its key's older
		// values.
		if void || it.Offset() < c.newest[hashKey(rec.Key)] || rec.Value == nil && it.Offset() < c.how.TombstonesBefore {
			failed = c.delete(ctx, it.Offset())
		}
		return failed == nil
	})
	if err = errors.Join(failed, err); err != nil {
		return err
	}
	return c.flush(ctx)
}

func (c *compactor) delete(ctx context.Context, offset int64) error {
	if n := len(c.ranges); n > 0 && c.ranges[n-1].To == offset {
		c.ranges[n-1].To++
	} else {
		c.ranges = append(c.ranges, Range{From: offset, To: offset + 1})
	}
	if len(c.ranges) < compactRanges {
		return nil
	}
	return c.flush(ctx)
}

func (c *compactor) flush(ctx context.Context) error {
	if len(c.ranges) == 0 {
		return nil
	}
	n := int64(0)
	for _, r := range c.ranges {
		n += r.To - r.From
	}
	_, err := c.s.Commit(ctx, Txn{Do: []Op{Delete(c.sh, c.ranges...)}, Wait: Relaxed})
	c.ranges = c.ranges[:0]
	if err == nil {
		c.deleted += n
	}
	return err
}
