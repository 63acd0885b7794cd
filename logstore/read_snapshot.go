package logstore

import (
	"context"
	"errors"
	"math"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

// ErrCleaned means that a deleted record cannot be read, because cleaning has freed its space.
var ErrCleaned = errors.New("the deleted record is no longer on the disk")

// Moment is a snapshot: a consistent, point-in-time view of the store's keys and shards. It does
// not prevent files from being cleaned, so use it promptly. It is not safe for concurrent use.
type Moment struct {
	s        *Store
	st       *state
	readable bool // all records of st are known to be readable
	buf      Buffer
	scratch  record.Scratch
}

// Moment returns a snapshot of the current state, including transactions that are not durable yet.
func (s *Store) Moment() *Moment {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Moment{s: s, st: s.st.snapshot()}
}

// Get is like Store.Get, but reads the captured state.
func (m *Moment) Get(key string) ([]byte, bool) { return m.st.KV.Get(key) }

// Scan is like Store.Scan, but reads the captured state.
func (m *Moment) Scan(prefix string, f func(key string, value []byte) bool) { m.st.KV.Scan(prefix, f) }

// snapshotReadBytes is how much Each reads at a time.
const snapshotReadBytes = 256 << 10

// Each calls f for every record that was live in the shard when m was captured, until f returns an
// error. The shard's batches must have a record at each offset. The error is ErrCleaned if a record
// was removed from the disk meanwhile; the caller then starts again with a new Moment.
func (m *Moment) Each(ctx context.Context, sh Shard, f func(record.Record) error) error {
	return m.EachAt(ctx, sh, func(_ int64, rec record.Record) error { return f(rec) })
}

// EachAt is Each for a caller that needs the offsets too.
func (m *Moment) EachAt(ctx context.Context, sh Shard, f func(offset int64, rec record.Record) error) error {
	return m.EachIn(ctx, sh, Range{To: math.MaxInt64}, f)
}

// EachIn is EachAt for the records within a range. It reads no batch outside the range.
func (m *Moment) EachIn(ctx context.Context, sh Shard, within Range, f func(offset int64, rec record.Record) error) error {
	then := m.st.Shards.Get(sh)
	if then == nil {
		return &UnknownShardError{Shard: sh}
	}
	from, end := max(within.From, then.First), min(within.To, then.Next)
	if from >= end {
		return nil
	}
	left := m.st.LiveIn(sh, Range{From: from, To: end})
	if left > 0 && !m.readable {
		if err := m.s.AwaitDurable(ctx); err != nil {
			return err
		}
		m.readable = true
	}
	for m.buf.Before = end; left > 0; {
		chunk, err := m.s.readPast(then, sh, from, snapshotReadBytes, &m.buf)
		if err != nil {
			return err
		}
		for _, b := range chunk.Batches {
			it := b.Iter(&m.scratch)
			for err == nil && it.Next() && it.Offset() < end {
				if it.Offset() >= from {
					left, err = left-1, f(it.Offset(), it.Record())
				}
			}
			if err = errors.Join(err, it.Err()); err != nil {
				return err
			}
		}
		if left > 0 && (chunk.Next <= from || chunk.Next >= end) {
			return ErrCleaned
		}
		from = chunk.Next
	}
	return nil
}

// ReadWithDeleted is like Read, but also returns deleted records that are still on disk. The error
// is ErrCleaned if the record at from is gone from the disk. Later missing records are skipped.
func (s *Store) ReadWithDeleted(sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	return s.readPast(&machine.ShardState{}, sh, from, max, buf)
}

// readPast is like Read, but applies only the deletions in an earlier state of the shard.
func (s *Store) readPast(then *machine.ShardState, sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	buf.past = then
	defer func() { buf.past = nil }()
	return s.Read(sh, from, max, buf)
}

// view returns the shard as the current read sees it. The caller holds the store's lock.
func (b *Buffer) view(p *machine.ShardState) *machine.ShardState {
	if b.past == nil {
		return p
	}
	seen := *p
	seen.First, seen.Deleted = b.past.First, b.past.Deleted
	return &seen
}

// cleanedOr returns ErrCleaned if a historical read failed at a deleted offset. Otherwise it
// returns err.
func (s *Store) cleanedOr(err error, sh Shard, offset int64, buf *Buffer) error {
	if buf.past != nil {
		if live, _ := s.LiveBetween(sh, offset, offset+1); live == 0 {
			return ErrCleaned
		}
	}
	return err
}

// cleanedIfLost returns ErrCleaned if a historical read failed because a deleted batch's pack is
// missing or damaged. Otherwise it returns err.
func (s *Store) cleanedIfLost(err error, remoteRef *located, buf *Buffer) error {
	if buf.past != nil && (errors.Is(err, bucket.ErrNotFound) || errors.Is(err, object.ErrDamaged)) {
		if live, _ := s.LiveBetween(Shard(remoteRef.Shard), remoteRef.Base, remoteRef.End()); live == 0 {
			return ErrCleaned
		}
	}
	return err
}
