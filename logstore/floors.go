package logstore

import "time"

// The cleaner drops a remote record's local copy only once the oldest retained checkpoint lists its
// object. The manifest entry then survives any crash or repair of the log's tail, and both
// checkpoints have a version that older releases reject.

// floors maps each shard to its local start offset, below which all live records are in bucket
// objects.
type floors map[Shard]int64

// floors computes each shard's local start offset from the manifest entries. If a repair lost an
// entry, the offset stops before that entry's records.
func (st *state) floors() floors {
	all := floors{}
	st.allObjects(func(o RemoteObject) {
		if st.LiveIn(o.Shard, Range{From: all[o.Shard], To: o.From}) == 0 {
			all[o.Shard] = o.To
		}
	})
	return all
}

// keptFloors are the floors of a checkpoint. They are immutable.
type keptFloors struct {
	floors  floors
	uploads uint64 // state.Uploads
}

// keepFloors records the floors of st, the newest checkpoint, and lets the cleaner use those of the
// previous checkpoint. It does nothing without a bucket. The caller must hold checkpoints.mu.
func (s *Store) keepFloors(st *state) {
	c := &s.checkpoints
	if s.opts.Bucket == nil || st.Uploads == 0 {
		return
	}
	if c.newestFloors != nil && len(c.kept) >= keptCheckpoints {
		c.released.Store(c.newestFloors)
	}
	c.newestFloors = &keptFloors{st.floors(), st.Uploads}
}

// floorsNeedCheckpoint reports whether another checkpoint is needed before the local copies of
// offloaded records can be dropped.
func (s *Store) floorsNeedCheckpoint(st *state) bool {
	if s.opts.Bucket == nil || st.Uploads == 0 {
		return false
	}
	released := s.checkpoints.released.Load()
	return released == nil || released.uploads != st.Uploads
}

// floorCheckpointRate limits, in bytes per second, the checkpoints written only so that local
// copies of offloaded records can be dropped.
const floorCheckpointRate = 4 << 20

// requestFloorCheckpoint requests a checkpoint if one is needed to drop the local copies of
// offloaded records.
func (c *cleaner) requestFloorCheckpoint(now time.Time) {
	s := c.s
	if s.opts.Bucket == nil || now.Before(c.nextFloorCheckpoint) {
		return
	}
	s.mu.RLock()
	waits := s.floorsNeedCheckpoint(s.st)
	s.mu.RUnlock()
	if !waits {
		return
	}
	if !s.alarmed() {
		seconds := float64(s.stats.checkpointBytes.Load()) / floorCheckpointRate
		c.nextFloorCheckpoint = now.Add(time.Duration(seconds * float64(time.Second)))
	}
	c.waitsForCheckpoint.Store(true)
	s.checkpoints.wake()
}

// floors returns the floors that the live counts already reflect.
func (c *cleaner) floors() floors {
	if c.appliedFloors == nil {
		return nil
	}
	return c.appliedFloors.floors
}

// dropBelowFloors removes from freed the offloaded offsets that the live counts already exclude.
// Subtracting them twice could make a segment with live records look empty.
func (c *cleaner) dropBelowFloors(freed *freedLog) {
	if c.appliedFloors == nil {
		return
	}
	for sh, ranges := range freed.ranges {
		kept := ranges[:0]
		for _, r := range ranges {
			if r.From = max(r.From, c.appliedFloors.floors[sh]); r.From < r.To {
				kept = append(kept, r)
			}
		}
		freed.ranges[sh] = kept
		if len(kept) == 0 {
			delete(freed.ranges, sh)
		}
	}
}

// applyFloors advances the cleaner to newly released floors, and adds the live offsets between the
// old and new floors to freed. st must have been captured at the same time as freed.
func (c *cleaner) applyFloors(released *keptFloors, st *state, freed *freedLog) {
	for id, floor := range released.floors {
		sh := st.Shards.Get(id)
		if sh == nil {
			continue
		}
		if from, to := max(c.floors()[id], sh.First), min(floor, sh.Next); from < to {
			if freed.ranges == nil {
				freed.ranges = map[Shard][]Range{}
			}
			sh.Deleted.Absent(from, to, func(r Range) { freed.ranges[id] = append(freed.ranges[id], r) })
		}
	}
	c.appliedFloors = released
}
