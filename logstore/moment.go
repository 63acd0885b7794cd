package logstore

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

// ErrCleaned means that a deleted record cannot be read, because cleaning has freed its space.
var ErrCleaned = errors.New("the deleted record is no longer on the disk")

// Moment is the store as it was at one point of the order. It serves a caller that needs several
// keys and shards to agree while transactions go on. A Moment keeps no file from being cleaned, so
// it is meant to be used at once. It belongs to one goroutine.
type Moment struct {
	s        *Store
	st       *state
	readable bool // all records of st are known to be readable
	buf      Buffer
	scratch  record.Scratch
}

// Moment returns the store as it is now, with the transactions that are not durable yet.
func (s *Store) Moment() *Moment {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Moment{s: s, st: s.st.snapshot()}
}

// Get is Store.Get at the moment.
func (m *Moment) Get(key string) ([]byte, bool) { return m.st.KV.Get(key) }

// Scan is Store.Scan at the moment.
func (m *Moment) Scan(prefix string, f func(key string, value []byte) bool) { m.st.KV.Scan(prefix, f) }

// momentReadBytes is how much Each reads at a time.
const momentReadBytes = 256 << 10

// Each calls f for every record that was live in the shard at the moment, until f returns an error.
// The shard's batches must have a record at each offset. The error is ErrCleaned if a record is
// gone from the disk by now; the caller then starts again with a new Moment.
func (m *Moment) Each(ctx context.Context, sh Shard, f func(record.Record) error) error {
	return m.EachAt(ctx, sh, func(_ int64, rec record.Record) error { return f(rec) })
}

// EachAt is Each for a caller that needs the offsets too.
func (m *Moment) EachAt(ctx context.Context, sh Shard, f func(offset int64, rec record.Record) error) error {
	then := m.st.Shards.Get(sh)
	if then == nil {
		return &UnknownShardError{Shard: sh}
	}
	left := then.Live()
	if left > 0 && !m.readable {
		if err := m.s.AwaitDurable(ctx); err != nil {
			return err
		}
		m.readable = true
	}
	for from := then.First; left > 0; {
		chunk, err := m.s.readPast(then, sh, from, momentReadBytes, &m.buf)
		if err != nil {
			return err
		}
		for _, b := range chunk.Batches {
			it := b.Iter(&m.scratch)
			for err == nil && it.Next() && it.Offset() < then.Next {
				if it.Offset() >= from {
					left, err = left-1, f(it.Offset(), it.Record())
				}
			}
			if err = errors.Join(err, it.Err()); err != nil {
				return err
			}
		}
		if left > 0 && (chunk.Next <= from || chunk.Next >= then.Next) {
			return ErrCleaned
		}
		from = chunk.Next
	}
	return nil
}

// ReadWithDeleted is Read for a reader that also wants the records which were deleted a short time
// ago. The error is ErrCleaned if the record at from is gone from the disk. Later records that are
// gone are left out.
func (s *Store) ReadWithDeleted(sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	return s.readPast(&machine.ShardState{}, sh, from, max, buf)
}

// readPast is Read with the deletions of an earlier state of the shard.
func (s *Store) readPast(then *machine.ShardState, sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	buf.past = then
	defer func() { buf.past = nil }()
	return s.Read(sh, from, max, buf)
}

// view returns the shard as the current read sees it. The store's lock is held.
func (b *Buffer) view(p *machine.ShardState) *machine.ShardState {
	if b.past == nil {
		return p
	}
	seen := *p
	seen.First, seen.Deleted = b.past.First, b.past.Deleted
	return &seen
}

// cleanedOr returns ErrCleaned if a read of the past has failed at a deleted offset, and else err.
func (s *Store) cleanedOr(err error, sh Shard, offset int64, buf *Buffer) error {
	if buf.past != nil {
		if live, _ := s.LiveBetween(sh, offset, offset+1); live == 0 {
			return ErrCleaned
		}
	}
	return err
}

// cleanedIfLost returns ErrCleaned if a read of the past finds the pack of a deleted batch gone or
// damaged, and else err.
func (s *Store) cleanedIfLost(err error, stub *located, buf *Buffer) error {
	if buf.past != nil && (errors.Is(err, bucket.ErrNotFound) || errors.Is(err, object.ErrDamaged)) {
		if live, _ := s.LiveBetween(Shard(stub.Shard), stub.Base, stub.End()); live == 0 {
			return ErrCleaned
		}
	}
	return err
}
