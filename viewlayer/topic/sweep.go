package topic

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// SweepRetention applies retention and compaction to every topic that is not a queue. A partition
// that fails does not stop the others; the first error is returned. Records are read only where a
// compaction is due.
func (c *Catalog) SweepRetention(ctx context.Context, d Defaults) error {
	topics, err := c.All()
	if err != nil {
		return err
	}
	var failed error
	for _, t := range topics {
		if t.IsQueue() || t.Internal {
			continue
		}
		needed, err := c.FirstNeeded(ctx, t)
		uncompacted := needed
		if err == nil && t.Compacts() && t.IsMQTT() { // elsewhere, one forgotten session could stop compaction
			uncompacted, _, err = c.FirstUndelivered(t)
		}
		if err != nil {
			if !isDropped(err) {
				failed = cmp.Or(failed, fmt.Errorf("topic '%s': %w", t.Name, err))
			}
			continue
		}
		for i, sh := range t.Shards {
			if err := ctx.Err(); err != nil {
				return err
			}
			s := sweep{catalog: c, topic: t, shard: sh, defaults: d, needed: needed[i], uncompacted: min(needed[i], uncompacted[i])}
			if err := s.run(ctx); err != nil && !isDropped(err) && failed == nil {
				failed = fmt.Errorf("partition %d of topic '%s': %w", i, t.Name, err)
			}
		}
	}
	return cmp.Or(failed, c.forgetDropped(ctx))
}

func isDropped(err error) bool {
	_, dropped := errors.AsType[*logstore.UnknownShardError](err)
	_, deleted := errors.AsType[*UnknownError](err)
	return dropped || deleted
}

// forgetDropped removes the progress of deleted topics. Delete cannot be relied on for that,
// because a node of an earlier release may have deleted the topic.
func (c *Catalog) forgetDropped(ctx context.Context) error {
	var ops []logstore.Op
	c.store.Scan(progressPrefix, func(key string, _ []byte) bool {
		if sh, err := strconv.ParseUint(key[len(progressPrefix):], 10, 64); err == nil {
			if _, _, err := c.store.Bounds(logstore.Shard(sh)); isDropped(err) {
				ops = append(ops, logstore.Remove(key))
			}
		}
		return true
	})
	const perTxn = 1024 // small enough for the reserve of a full disk
	for some := range slices.Chunk(ops, perTxn) {
		if _, err := c.store.Commit(ctx, logstore.Txn{Do: some, Wait: logstore.Relaxed}); err != nil {
			return fmt.Errorf("removing the retention clocks of deleted topics: %w", err)
		}
	}
	return nil
}

// sweep is one round of retention and compaction in one partition.
type sweep struct {
	catalog     *Catalog
	topic       *Topic
	shard       logstore.Shard
	defaults    Defaults
	needed      int64 // see FirstNeeded
	uncompacted int64 // compaction spares the records from here on

	progress
	first, next int64 // the partition's bounds
	now         int64 // Unix milliseconds; all records below next had arrived by then
}

func (s *sweep) run(ctx context.Context) (err error) {
	// The topic may have changed while other partitions were swept.
	if s.topic, err = s.catalog.Current(s.topic); err != nil || s.topic.IsQueue() {
		return err
	}
	stored, err := s.load()
	if err != nil {
		return err
	}
	if s.first < s.next && s.topic.Deletes() {
		if err := s.retain(ctx); err != nil {
			return err
		}
	}
	switch {
	case s.first >= s.next:
		s.progress = progress{}
	case s.topic.Compacts():
		err = s.compact(ctx)
	default:
		s.progress = progress{retention: s.retention, arrivals: s.arrivals} // compaction restarts if it is turned on again
	}
	s.noteArrivals()
	return cmp.Or(err, s.save(ctx, stored))
}

// retain trims the partition as its retention says, but not into an open transaction or needed
// records.
func (s *sweep) retain(ctx context.Context) error {
	store := s.catalog.store
	cut, err := store.FirstKept(ctx, s.shard, s.limits())
	if err != nil {
		return err
	}
	if cut > max(s.needed, s.first) {
		s.catalog.NoteIncident(IncidentRetentionHeld, s.topic.Namespace, s.topic.Name, 1, nil)
	}
	if cut = min(cut, s.needed, partition.Held(store, s.shard)); cut <= s.first {
		return nil
	}
	if err := s.catalog.trim(ctx, s.topic, s.shard, cut, logstore.Relaxed, EndRetention, Handled); err != nil {
		return err
	}
	s.first, _, err = store.Bounds(s.shard)
	return err
}

// load reads the partition's bounds and progress, and returns the progress as it is stored.
func (s *sweep) load() (stored []byte, err error) {
	stored, _ = s.catalog.store.Get(progressKey(s.shard))
	s.progress = decodeProgress(stored)
	s.first, s.next, err = s.catalog.store.Bounds(s.shard)
	// A clock that has not been set yet must not record arrivals before the topic's creation.
	s.now = max(s.catalog.now().UnixMilli(), s.topic.Created)
	return stored, err
}

// FirstRetained returns the first offset that retention keeps in a partition of a queue, and
// removes nothing. Only the records below end are subject to retention and count towards
// retention.bytes. It notes arrivals as SweepRetention does, so it must be called as regularly.
func (c *Catalog) FirstRetained(ctx context.Context, t *Topic, part int, end int64, d Defaults) (int64, error) {
	s := sweep{catalog: c, topic: t, shard: t.Shards[part], defaults: d}
	stored, err := s.load()
	if err != nil {
		return 0, err
	}
	first := s.first
	if s.first >= s.next || !t.Deletes() {
		s.progress = progress{}
	} else if keep := s.limitsBelow(end); s.first < end {
		first, err = c.store.FirstKept(ctx, s.shard, keep)
	}
	if err == nil {
		if err = s.save(ctx, stored); errtype.Is[*logstore.DiskFullError](err) {
			err = nil // the caller's deletions free space
		}
	}
	return min(first, end), err
}

// limits notes the partition's arrivals, and returns its retention by age and by size. A batch's
// age counts from its timestamp or from its arrival, whichever is earlier. Timestamps do not count
// for a queue under until-read, even a deleted or moved one, or a fast worker would take an old
// backlog from the queue's readers.
func (s *sweep) limits() (keep logstore.Retention) {
	ignoresTimestamps := s.topic.Unmoved().AckPolicy == UntilRead && s.topic.isOrWasQueue()
	if ignoresTimestamps {
		s.noteCursor()
	}
	wait, n := s.catalog.retentionOf(s.topic, s.defaults)
	if wait >= 0 {
		s.retention.note(s.next, s.now, wait)
		keep.Below = s.retention.due(s.now, wait)
		if !ignoresTimestamps {
			keep.Before = max(s.now-wait, 0)
		}
	}
	if n >= 0 {
		keep.MaxBytes = max(n, 1)
	}
	return keep
}

// limitsBelow is like limits for a queue, whose records arrive when its cursor passes them.
func (s *sweep) limitsBelow(cursor int64) logstore.Retention {
	s.next = cursor
	keep := s.limits()
	keep.End = cursor
	return keep
}

// cursorMarksMax bounds the marks of noteCursor.
const cursorMarksMax = 64

// noteCursor marks the cursor at every sweep, whatever the retention is, because only these marks
// can make a lowered retention apply to older records. Marks beyond the cursor are from a time when
// the topic had no queue.
func (s *sweep) noteCursor() {
	s.retention = slices.DeleteFunc(s.retention, func(m mark) bool { return m.end > s.next })
	s.retention.note(s.next, s.now, 0)
	s.retention = s.retention.thinned(s.first, s.now, cursorMarksMax)
}

// compact compacts the closed segments that are past their lag, and removes expired tombstones.
func (s *sweep) compact(ctx context.Context) error {
	if err := s.roll(ctx); err != nil {
		return err
	}
	end := max(min(s.active, s.uncompacted), s.compacted)
	if wait := s.topic.number(ConfigMinCompactionLag, 0); wait > 0 {
		s.lag.note(s.next, s.now, wait)
		end = max(min(end, s.lag.due(s.now, wait)), s.compacted)
	}
	wait := s.topic.number(ConfigDeleteRetention, s.defaults.DeleteRetention.Milliseconds())
	expired, last := s.tombstones.due(s.now, wait), s.lastOffset()
	if !s.defaults.ExpireLastTombstone {
		expired = min(expired, last)
	}
	expired = max(expired, s.purged)
	if end > s.compacted || expired > s.purged {
		how := logstore.Compaction{From: s.compacted, End: end, TombstonesBefore: expired}
		deleted, err := partition.Compact(ctx, s.catalog.store, s.shard, how, last)
		s.topic.End(EndCompacted, Handled, deleted)
		if err != nil {
			return err
		}
		s.compacted, s.purged = end, expired
	}
	// The clock is read again, because a long compaction must not use up the tombstones' time.
	s.tombstones.note(s.compacted, max(s.catalog.now().UnixMilli(), s.now), wait)
	return nil
}

// lastOffset returns the offset of the partition's last record or marker. Compaction keeps it,
// because programs that load a table wait for it.
func (s *sweep) lastOffset() int64 {
	if gap, found := partition.GapAt(s.catalog.store, s.shard, s.next); found {
		return gap.From - 1
	}
	return s.next - 1
}

// roll closes the active segment if it is old or full. The segment is a range of the partition's
// offsets rather than a file of the log, so traffic on other topics does not close it.
func (s *sweep) roll(ctx context.Context) error {
	stable := min(s.next, partition.Held(s.catalog.store, s.shard))
	if s.active >= stable {
		return nil
	}
	t := s.topic
	age := min(t.number(ConfigSegmentMillis, defaultSegmentMillis), t.number(ConfigMaxCompactionLag, math.MaxInt64))
	if s.activeSince != 0 && s.now-s.activeSince >= age {
		s.active, s.activeSince = stable, 0
		return nil
	}
	size := t.number(configSmallSegments, t.number(ConfigSegmentBytes, defaultSegmentBytes))
	start, err := s.catalog.store.LastPiece(ctx, s.shard, logstore.Range{From: s.active, To: stable}, size)
	if err == nil && (start > s.active || s.activeSince == 0) {
		s.active, s.activeSince = start, s.now
	}
	return err
}

// save stores the progress if it has changed. It is ordered after the deletions that it records,
// so a crash cannot keep the progress and lose the deletions.
func (s *sweep) save(ctx context.Context, stored []byte) error {
	if bytes.Equal(s.encode(), stored) {
		return nil
	}
	unchanged, op := logstore.KeyUnchanged(progressKey(s.shard), stored), s.store(s.shard)
	_, err := s.catalog.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{unchanged}, Do: []logstore.Op{op}, Wait: logstore.Relaxed})
	if errors.Is(err, logstore.ErrConflict) {
		return nil // a new leader has swept the partition meanwhile
	}
	return err
}
