package logstore

import "sync/atomic"

type counters struct {
	entries, batches, logBytes             atomic.Int64
	writes, syncs                          atomic.Int64
	checkpoints, checkpointBytes           atomic.Int64
	removedSegments, rewrittenSegments     atomic.Int64
	reusedSegments                         atomic.Int64
	copiedBytes, reclaimedBytes, rescans   atomic.Int64
	cleaningRounds                         atomic.Int64
	corruptReads, healedFiles, scrubPasses atomic.Int64

	times times
}

func (c *counters) ordered(batches, size int) {
	c.entries.Add(1)
	c.batches.Add(int64(batches))
	c.logBytes.Add(int64(size))
}

func (c *counters) wrote()  { c.writes.Add(1) }
func (c *counters) synced() { c.syncs.Add(1) }

// Stats holds a store's current sizes, and its counters since Open.
type Stats struct {
	Entries  int64 // transactions that took effect
	Batches  int64 // batches appended
	LogBytes int64 // bytes of entries written
	Writes   int64 // write calls: one for each group
	Syncs    int64 // fdatasync calls

	Shards, Keys int
	KeyBytes     int64 // total size of keys and values

	Segments     int    // segment files
	SegmentBytes int64  // disk space of the segment files
	CopyBytes    int64  // approximate size of a Snapshot
	LiveOffsets  uint64 // in sealed segments
	LiveBytes    int64  // in sealed segments, estimated
	Uncounted    int    // sealed segments whose live offsets are not counted yet
	IndexBytes   uint64 // memory that indexes take

	Checkpoints     int64
	CheckpointBytes int64 // size of the latest checkpoint
	CheckpointSeq   uint64
	Seq             uint64
	DurableSeq      uint64

	SpareSegments int   // files of cleaned segments, kept to be written again
	SpareBytes    int64 // disk space of the spare files

	HeldSegments int   // retired files kept for open snapshots
	HeldBytes    int64 // disk space of the held files

	RemovedSegments   int64 // removed because they had no live records
	ReusedSegments    int64 // recycled from a spare file
	RewrittenSegments int64 // rewritten without their deleted records
	CopiedBytes       int64 // bytes copied by the cleaner
	ReclaimedBytes    int64 // disk space freed by the cleaner
	CleaningRounds    int64 // times that the cleaner looked for something to do
	Rescans           int64 // times that live offsets were counted from scratch
	CorruptReads      int64
	DiskFull          bool // low disk space on any node blocks new messages
	FreeSpace         FreeSpace

	DamagedFiles int64 // files awaiting repair
	HealedFiles  int64
	ScrubPasses  int64 // completed scrub passes
}

func (s *Store) Stats() Stats {
	c := &s.stats
	st := Stats{
		Entries: c.entries.Load(), Batches: c.batches.Load(), LogBytes: c.logBytes.Load(),
		Writes: c.writes.Load(), Syncs: c.syncs.Load(),
		Checkpoints: c.checkpoints.Load(), CheckpointBytes: c.checkpointBytes.Load(), CheckpointSeq: s.checkpoints.newest.Load(),
		DurableSeq:      s.durableSeq.Load(),
		RemovedSegments: c.removedSegments.Load(), ReusedSegments: c.reusedSegments.Load(), RewrittenSegments: c.rewrittenSegments.Load(),
		CopiedBytes: c.copiedBytes.Load(), ReclaimedBytes: c.reclaimedBytes.Load(), Rescans: c.rescans.Load(), CleaningRounds: c.cleaningRounds.Load(),
		CorruptReads: c.corruptReads.Load(), DiskFull: s.refusesMessages(), FreeSpace: s.FreeSpace(),
		DamagedFiles: s.damaged.count.Load(), HealedFiles: c.healedFiles.Load(), ScrubPasses: c.scrubPasses.Load(),
	}
	st.SpareSegments, st.SpareBytes = s.spares.count()
	st.HeldSegments, st.HeldBytes = s.pins.held()
	s.mu.RLock()
	defer s.mu.RUnlock()
	st.Seq, st.Shards, st.Keys, st.KeyBytes = s.st.Seq, s.st.Shards.Count, s.st.KV.Map.Len(), s.st.KV.Bytes
	st.CopyBytes = st.CheckpointBytes
	for _, g := range s.segs.sealed {
		st.Segments++
		st.SegmentBytes += g.size
		st.CopyBytes += g.size
		st.LiveOffsets += g.live
		st.LiveBytes += g.liveBytes()
		st.IndexBytes += g.index.IndexBytes()
		if !g.counted {
			st.Uncounted++
		}
	}
	for _, g := range []*openSegment{s.segs.sealing, s.segs.active} {
		if g != nil {
			st.Segments++
			st.SegmentBytes += g.capacity
			st.CopyBytes += int64(g.pos)
			st.IndexBytes += g.index.Bytes()
		}
	}
	return st
}
