package logstore

import "math"

// This file measures free disk space and defines the thresholds below. The alarm is in
// free_space.go, and the reserves have rules of their own (reserve.go, clean_reserve.go). M is
// Options.FreeMin, S the size of a segment, and C that of a checkpoint.
//
//	free bytes         what happens
//	M + 2S             below it the disk is nearly full: no spares are kept
//	M + 2S             below it new segments shrink, to half of what is free above M
//	M/2 + 2S           below it the cleaner asks for checkpoints, and waits for no consumer
//	(M + C) * 17/16    above it the alarm ends
//	M + C              below it the alarm refuses new messages
//	(M + C) * 3/4      below it the alarm also refuses moves, such as dead letters
//	M/2                an ordinary copy of a segment leaves that much
//	0                  the disk is full: deletions and copies use their reserves

// space is one measurement of free disk space.
type space struct {
	free    int64 // 0 if it is not known
	isKnown bool
	isFull  bool // a write has found no space, and none has succeeded since

	margin, segment int64
}

func (s *Store) space() space {
	free, err := s.fs.Free(s.dir)
	return space{
		free: free, isKnown: err == nil, isFull: s.diskFull.Load() || s.stuck.Load() != nil,
		margin: max(s.opts.FreeMin, 0), segment: s.opts.SegmentBytes,
	}
}

// isBelow reports whether the free space is known and is less than bytes.
func (p space) isBelow(bytes int64) bool { return p.isKnown && p.free < bytes }

// isNearlyFull reports whether the disk has no space for two more segments.
func (p space) isNearlyFull() bool { return p.isFull || p.isBelow(2*p.segment+p.margin) }

// above returns by how many bytes the free space exceeds a limit. Without a disk alarm the log may
// take the whole disk.
func (p space) above(limit int64) int64 {
	if p.margin == 0 || !p.isKnown {
		return math.MaxInt64
	}
	return p.free - limit
}

// segmentCapacity returns the size of the next segment file. It reserves at most half of the space
// above the margin, so that reserving alone does not set the alarm.
func (p space) segmentCapacity(least int64) int64 {
	return min(p.segment, max(p.above(p.margin)/2, least))
}

// copyFreeSpace returns how many bytes a rewritten segment may have. It leaves half of the margin.
func (p space) copyFreeSpace() int64 { return p.above(p.margin / 2) }

// freeForCopy returns how many bytes a rewrite may use on a full disk, without the reserve.
func (p space) freeForCopy() int64 { return max(0, min(p.free, p.copyFreeSpace())) }
