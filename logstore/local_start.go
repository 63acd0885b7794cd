package logstore

import "time"

// The cleaner drops a remote record's local copy only once the oldest retained checkpoint lists its
// object. The manifest entry then survives any crash or repair of the log's tail, and both
// checkpoints have a version that older releases reject.

// localStarts maps each shard to its local start offset, below which all live records are in bucket
// objects.
type localStarts map[Shard]int64

// localStarts computes each shard's local start offset from the manifest entries. If a repair lost
// an entry, the offset stops before that entry's records.
func (st *state) localStarts() localStarts {
	all := localStarts{}
	st.allObjects(func(o RemoteObject) {
		if st.LiveIn(o.Shard, Range{From: all[o.Shard], To: o.From}) == 0 {
			all[o.Shard] = o.To
		}
	})
	return all
}

// keptLocalStarts are the local start offsets of a checkpoint. They are immutable.
type keptLocalStarts struct {
	localStarts localStarts
	uploads     uint64 // state.Uploads
}

// keepLocalStarts records the local start offsets of st, the newest checkpoint, and lets the
// cleaner use those of the previous checkpoint. It does nothing without a bucket. The caller must
// hold checkpoints.mu.
func (s *Store) keepLocalStarts(st *state) {
	c := &s.checkpoints
	if s.opts.Bucket == nil || st.Uploads == 0 {
		return
	}
	if c.newestLocalStarts != nil && len(c.kept) >= keptCheckpoints {
		c.released.Store(c.newestLocalStarts)
	}
	c.newestLocalStarts = &keptLocalStarts{st.localStarts(), st.Uploads}
}

// localStartsNeedCheckpoint reports whether another checkpoint is needed before the local copies of
// offloaded records can be dropped.
func (s *Store) localStartsNeedCheckpoint(st *state) bool {
	if s.opts.Bucket == nil || st.Uploads == 0 {
		return false
	}
	released := s.checkpoints.released.Load()
	return released == nil || released.uploads != st.Uploads
}

// localStartCheckpointRate limits, in bytes per second, the checkpoints written only so that local
// copies of offloaded records can be dropped.
const localStartCheckpointRate = 4 << 20

// requestLocalStartCheckpoint requests a checkpoint if one is needed to drop the local copies of
// offloaded records.
func (c *cleaner) requestLocalStartCheckpoint(now time.Time) {
	s := c.s
	if s.opts.Bucket == nil || now.Before(c.nextLocalStartCheckpoint) {
		return
	}
	s.mu.RLock()
	waits := s.localStartsNeedCheckpoint(s.st)
	s.mu.RUnlock()
	if !waits {
		return
	}
	if !s.alarmed() {
		seconds := float64(s.stats.checkpointBytes.Load()) / localStartCheckpointRate
		c.nextLocalStartCheckpoint = now.Add(time.Duration(seconds * float64(time.Second)))
	}
	c.waitsForCheckpoint.Store(true)
	s.checkpoints.wake()
}

// localStarts returns the local start offsets that the live counts already reflect.
func (c *cleaner) localStarts() localStarts {
	if c.appliedLocalStarts == nil {
		return nil
	}
	return c.appliedLocalStarts.localStarts
}

// dropBelowLocalStarts removes from freed the offloaded offsets that the live counts already
// exclude. Subtracting them twice could make a segment with live records look empty.
func (c *cleaner) dropBelowLocalStarts(freed *freedLog) {
	if c.appliedLocalStarts == nil {
		return
	}
	for sh, ranges := range freed.ranges {
		kept := ranges[:0]
		for _, r := range ranges {
			if r.From = max(r.From, c.appliedLocalStarts.localStarts[sh]); r.From < r.To {
				kept = append(kept, r)
			}
		}
		freed.ranges[sh] = kept
		if len(kept) == 0 {
			delete(freed.ranges, sh)
		}
	}
}

// applyLocalStarts advances the cleaner to newly released local start offsets, and adds the live
// offsets between the old and new local start offsets to freed. st must have been captured at the
// same time as freed.
func (c *cleaner) applyLocalStarts(released *keptLocalStarts, st *state, freed *freedLog) {
	for id, localStart := range released.localStarts {
		sh := st.Shards.Get(id)
		if sh == nil {
			continue
		}
		if from, to := max(c.localStarts()[id], sh.First), min(localStart, sh.Next); from < to {
			if freed.ranges == nil {
				freed.ranges = map[Shard][]Range{}
			}
			sh.Deleted.Absent(from, to, func(r Range) { freed.ranges[id] = append(freed.ranges[id], r) })
		}
	}
	c.appliedLocalStarts = released
}
