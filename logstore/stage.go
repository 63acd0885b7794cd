package logstore

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// A Sequencer may have to store a proposal before it is ordered. It can stage the bytes in the
// active segment. If the proposal is delivered while that segment is still active, its entry points
// to the batches in those bytes, and they are not written a second time.

// StageAlign is the alignment of staged data in a file, which lets its owner find the data by
// scanning.
const StageAlign = 4 << 10

// Place is a position in a segment file of one open Store. The zero value names no place.
type Place struct {
	Segment uint64
	Pos     uint32
}

// ErrNotStaged means that the active segment cannot take the bytes. A later one may.
var ErrNotStaged = errors.New("the active segment cannot accept staged data")

// Stage writes the pieces, one after another, into the active segment, and returns where they
// begin. The log does not interpret, sync or verify them. The caller syncs and reads them through
// LinkSegment. After the first call, new segments have format version 3.
func (s *Store) Stage(pieces ...[]byte) (Place, error) {
	if _, links := s.fs.(vfs.Linker); !links || s.follower == nil {
		return Place{}, ErrNotStaged
	}
	st := &staging{pieces: pieces}
	r := s.submitQueue.request(Txn{})
	r.staging = st
	if err := s.submitQueue.put(r); err != nil {
		r.free()
		return Place{}, err
	}
	if _, err := r.await(context.Background(), nil); err != nil {
		return Place{}, err
	}
	return st.at, nil
}

// LinkSegment creates a hard link to a segment file, on the same file system. The staged bytes stay
// intact while the link exists, even if the log drops the segment.
func (s *Store) LinkSegment(segment uint64, name string) error {
	fsys, links := s.fs.(vfs.Linker)
	if !links {
		return errors.ErrUnsupported
	}
	return fsys.Link(filepath.Join(s.dir, segmentName(segment, 0)), name)
}

// hasHardLink reports whether a log file may have another hard link.
func (s *Store) hasHardLink(name string) bool {
	fsys, links := s.fs.(vfs.Linker)
	if !links {
		return false
	}
	n, err := fsys.Links(filepath.Join(s.dir, name))
	return n > 1 || err != nil && !errors.Is(err, errors.ErrUnsupported)
}

type staging struct {
	pieces [][]byte
	at     Place
}

// stage puts an entry with staged bytes into the group, or refuses the request. It never begins a
// segment: the transactions for the bytes staged so far would then have to copy them.
func (o *orderer) stage(r *request) stop {
	s, g, seg := o.s, o.g, o.s.segs.active
	o.staging = true
	size := segment.EntryHeaderSize + StageAlign
	for _, p := range r.staging.pieces {
		size += len(p)
	}
	if seg == nil || seg.firstSeq == 0 || !seg.staged || o.emergency || s.stuck.Load() != nil {
		o.refuse(r, ErrNotStaged)
		return stopNone
	}
	// Leave room for the transactions that will point to the staged data. After one rejection, reject
	// smaller requests too, whose transactions would find the segment full.
	if seg.stagingFull = seg.stagingFull || seg.freeSpace(0)-seg.capacity/32-seg.capacity/64 < int64(size); seg.stagingFull {
		o.refuse(r, ErrNotStaged)
		return stopNone
	}
	if len(g.buf) > 0 && len(g.buf)+size > groupBytes {
		return stopFlush
	}
	r.taken.Store(requestTaken)
	if len(g.buf) == 0 {
		g.seg, g.pos = seg, seg.pos
	}
	start, at := len(g.buf), (seg.pos+segment.EntryHeaderSize+StageAlign-1)&^(StageAlign-1)
	g.buf = append(g.buf, zeros[:at-seg.pos]...)
	for _, p := range r.staging.pieces {
		g.buf = append(g.buf, p...)
	}
	segment.FinishEntry(g.buf[start:], seg.salt, seg.lastSeq, segment.UnsyncedUnknown, segment.KindStaged, 0)
	r.staging.at = Place{seg.id, at}
	seg.pos += uint32(len(g.buf) - start)
	g.lastSeq, g.waiters = seg.lastSeq, append(g.waiters, r)
	s.stats.logBytes.Add(int64(len(g.buf) - start))
	o.prepareNext(seg)
	return stopNone
}

// pointTo decides whether the transaction can point to its staged batches instead of copying them,
// which requires them to be in seg. It returns the bytes saved.
func (t *Txn) pointTo(seg *openSegment) (saved int) {
	if t.points = t.staged == seg.id; !t.points {
		return 0
	}
	for i := range t.Do {
		if t.pointsAt(i) {
			saved += t.change(i).Batch.Len() - pointerBytes
		}
	}
	return saved
}

// pointerBytes is the maximum encoded size of a staged batch's position.
const pointerBytes = 5

// pointsAt reports whether operation i appends a staged batch. A staged batch is written before its
// base offset is known. The proposer must therefore have marked it as shared, which makes readers
// take the offset from the index.
func (t *Txn) pointsAt(i int) bool {
	o := t.change(i)
	return t.points && o.Kind == machine.OpAppend && !t.sharesAt(i) && o.Batch.LeaderEpoch() == sharedEpoch
}

// stagedPos returns the position of the batch that operation i points to.
func (t *Txn) stagedPos(i int) uint32 { return uint32(t.change(i).Offset) }
