package logstore

import "github.com/polylog-broker/polylog/logstore/record"

const (
	// extentMin is the minimum size of an extent, and extentBatchMin the minimum average size of
	// its batches. For smaller reads, the open file and batch list cost about as much as loading
	// the records.
	extentMin      = 64 << 10
	extentBatchMin = 512
	// extentPiece is how much of an extent is read at a time.
	extentPiece = 256 << 10
)

// Extent is consecutive batches of a shard that are located and not read yet. It keeps their file
// open, so they stay readable until Close even if they are deleted. It belongs to one goroutine.
type Extent struct {
	Bytes int   // total size of the batches
	Piece int   // the maximum size that one Read returns
	Next  int64 // the offset after the last batch

	store *Store
	file  *cachedFile
	step  step
	items []located // not read yet
}

// Locate returns an Extent of at most limit bytes from a single file, starting at offset from. It
// returns nil if the batches are few, small, partly deleted or in packs, or on any error. The
// caller must then use Store.Read. It also returns nil while the log is damaged, so that Read can
// report the damage before the caller commits to sending the bytes.
func (s *Store) Locate(sh Shard, from int64, limit int, buf *Buffer) *Extent {
	if limit < extentMin || s.damaged.count.Load() > 0 {
		return nil
	}
	st, err := s.locate(sh, from, limit, true, buf)
	if err != nil {
		return nil
	}
	bytes, piece := locatedBytes(buf.items), extentPiece
	if bytes > limit || bytes < max(extentMin, extentBatchMin*len(buf.items)) {
		return nil
	}
	for i := range buf.items {
		if !buf.items[i].whole || isRemoteRef(buf.items[i].Loc) {
			return nil
		}
		piece = max(piece, int(buf.items[i].Size))
	}
	f, err := s.files.acquire(st.name)
	if err != nil {
		return nil
	}
	e := &Extent{Bytes: bytes, Piece: piece, Next: st.end, store: s, file: f, step: st}
	e.items = append(e.items, buf.items...)
	return e
}

// Size returns the bytes of memory that the extent holds.
func (e *Extent) Size() int { return locatedSize * cap(e.items) }

// Read returns the next batches, verified as Store.Read verifies them, or none at the end.
func (e *Extent) Read(buf *Buffer) ([]record.Batch, error) {
	buf.reset(e.Piece)
	got := 0
	if err := e.store.loadFrom(e.file, &e.step, e.items, buf, &got, extentPiece); err != nil {
		e.store.noteDamage(err)
		return nil, err
	}
	e.items = e.items[len(buf.batches):]
	return buf.batches, nil
}

// Close releases the file.
func (e *Extent) Close() { e.store.files.release(e.file) }
