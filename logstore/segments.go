package logstore

import (
	"slices"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// position is a place in the log: the segment's id in the upper 32 bits, the position in its file
// in the lower. Later writes have higher positions.
type position uint64

func at(seg uint64, pos uint32) position { return position(seg<<32 | uint64(pos)) }

func (p position) segment() uint64 { return uint64(p) >> 32 }
func (p position) offset() uint32  { return uint32(p) }

// openSegment is a segment whose index is in memory: the active segment, or the previous one while
// it is being sealed. The ordering goroutine owns pos and the fields after it. The store's lock
// guards index.
type openSegment struct {
	id       uint64
	name     string
	file     *cachedFile
	capacity int64 // bytes of the file reserved on disk
	// initialised is how much of the file has ever been written, even with zeros. Overwriting that
	// part needs no file system metadata update. The writer goroutine owns this field.
	initialised int64

	salt       uint32 // salt for the entries' CRCs
	shares     bool   // see segment.Header; decided with the first entry
	staged     bool   // see segment.Header; decided with the first entry
	remoteRefs bool   // see segment.Header; decided with the first entry
	pos        uint32 // where the next entry goes
	prevSeq    uint64 // the last entry before this segment
	firstSeq   uint64 // 0: no entry yet
	lastSeq    uint64
	index      segment.MemIndex
	// stagingFull is set once a call to Stage has not fit in this segment.
	stagingFull bool
}

func (g *openSegment) header() segment.Header {
	return segment.Header{ID: g.id, CoversTo: g.id, PrevSeq: g.prevSeq, Salt: g.salt, Shares: g.shares, Staged: g.staged, RemoteRefs: g.remoteRefs}
}

// These constants reserve space for the index, per batch and per segment. An index entry typically
// takes 9 bytes, and at most 51. A shard's first entry takes about 10 more.
const (
	indexReservePerBatch = 24
	indexReserve         = 1 << 10
)

// freeSpace is how many bytes of entries with the given number of batches still fit.
func (g *openSegment) freeSpace(batches int) int64 {
	return g.capacity - int64(g.pos) - indexReserve - int64(g.index.Len()+batches)*indexReservePerBatch
}

// sealedSegment is a complete segment file. It is immutable except for its live counts. A rewrite
// creates a new sealedSegment.
type sealedSegment struct {
	header segment.Header
	name   string
	size   int64
	index  *segment.Sealed

	// The cleaner updates these live counts under the store's lock.
	counted  bool
	live     uint64      // number of live offsets
	measured measurement // zero unless the segment was measured
	drain    drain
	// erasedLive is how many offsets were live when the eraser last found no deleted data, or 0.
	erasedLive uint64
}

// offsets is how many offsets of the segment were live when its file was written.
func (g *sealedSegment) offsets() uint64 {
	if g.header.Generation > 0 {
		return g.header.Live
	}
	return g.index.Offsets
}

// liveBytes estimates the segment's live bytes from the last measurement or the fraction of live
// offsets, whichever is lower. With shared batches it uses only the measurement, because such a
// batch stays while any shard needs it.
func (g *sealedSegment) liveBytes() int64 {
	all := g.offsets()
	switch {
	case all == 0 || g.live == 0:
		return 0
	case g.header.Shares:
		return g.measuredLive()
	}
	return min(g.measuredLive(), int64(float64(g.size)*float64(g.live)/float64(all)))
}

// segments are the files of the log. The store's lock guards the fields. The sealed slice is
// copy-on-write, so readers can keep using it after unlocking.
type segments struct {
	sealed  []*sealedSegment // sorted by id
	sealing *openSegment     // full, but its index is not written yet; may be nil
	active  *openSegment     // being written; nil before the first entry
	// replaced is incremented whenever the cleaner removes segments. A reader that finds a file
	// missing uses it to decide whether to retry.
	replaced uint64
}

// memory returns the segment with this id if its index is in memory.
func (s *segments) memory(id uint32) *openSegment {
	switch {
	case id == 0:
		return nil
	case s.active != nil && uint32(s.active.id) == id:
		return s.active
	case s.sealing != nil && uint32(s.sealing.id) == id:
		return s.sealing
	}
	return nil
}

// addSealed appends g without modifying the slice that readers may hold.
func (s *segments) addSealed(g *sealedSegment) {
	s.sealed = append(slices.Clip(s.sealed), g)
}

// replace substitutes new for a run of adjacent segments. If new is nil, it only removes them.
func (s *segments) replace(old []*sealedSegment, new *sealedSegment) {
	i := slices.Index(s.sealed, old[0])
	list := make([]*sealedSegment, 0, len(s.sealed))
	list = append(list, s.sealed[:i]...)
	if new != nil {
		list = append(list, new)
	}
	s.sealed = append(list, s.sealed[i+len(old):]...)
	s.replaced++
}
