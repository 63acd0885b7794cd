package logstore

import "time"

// The cleaner drops the local copy of a remote record only when the oldest kept checkpoint has its
// object in the manifest. So the entry survives every crash and every repair of the log's tail, and
// both checkpoints have the version that older programs refuse.

// floors says for each shard below which offset every live record is in an object.
type floors map[Shard]int64

// floors derives the floors from the objects themselves. If a repair has lost an entry, the floor
// stays below the records of that entry.
func (st *state) floors() floors {
	all := floors{}
	st.allObjects(func(o RemoteObject) {
		if st.LiveIn(o.Shard, Range{From: all[o.Shard], To: o.From}) == 0 {
			all[o.Shard] = o.To
		}
	})
	return all
}

// keptFloors are the floors of a checkpoint. They never change.
type keptFloors struct {
	floors  floors
	uploads uint64 // state.Uploads
}

// keepFloors notes that the state has become the newest kept checkpoint, and releases the floors of
// the one before. A store without a bucket releases nothing. The lock of the checkpoints is held.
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

// floorsWait reports whether the state has objects whose local records a checkpoint must release.
func (s *Store) floorsWait(st *state) bool {
	if s.opts.Bucket == nil || st.Uploads == 0 {
		return false
	}
	released := s.checkpoints.released.Load()
	return released == nil || released.uploads != st.Uploads
}

// floorCheckpointRate bounds the bytes a second of the checkpoints that are taken for floors alone.
const floorCheckpointRate = 4 << 20

// askForFloors has a checkpoint taken if floors wait for one.
func (c *cleaner) askForFloors(now time.Time) {
	s := c.s
	if s.opts.Bucket == nil || now.Before(c.nextFloorCheckpoint) {
		return
	}
	s.mu.RLock()
	waits := s.floorsWait(s.st)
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

// floors returns the floors that are in the books.
func (c *cleaner) floors() floors {
	if c.booked == nil {
		return nil
	}
	return c.booked.floors
}

// dropBooked takes the offsets below the booked floors out of the freed ones. They are off the
// books already, and taking them off twice would make a segment with live records count as dead.
func (c *cleaner) dropBooked(freed *freedLog) {
	if c.booked == nil {
		return
	}
	for sh, ranges := range freed.ranges {
		kept := ranges[:0]
		for _, r := range ranges {
			if r.From = max(r.From, c.booked.floors[sh]); r.From < r.To {
				kept = append(kept, r)
			}
		}
		freed.ranges[sh] = kept
		if len(kept) == 0 {
			delete(freed.ranges, sh)
		}
	}
}

// book enters newly released floors, and adds the live offsets that they pass to the freed ones. st
// is the state at which those were taken.
func (c *cleaner) book(released *keptFloors, st *state, freed *freedLog) {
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
	c.booked = released
}
