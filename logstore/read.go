package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// Chunk is the result of a Read: batches of one shard, in offset order.
type Chunk struct {
	// Batches hold the live records. The first may begin before the offset that was asked for.
	Batches []record.Batch
	// Next is the offset to resume from. It may skip deleted records after the last batch.
	Next int64
	// Deleted has the deleted offsets within Batches, in ascending order; see Buffer.KeepDeleted.
	Deleted []Range
}

// Buffer holds Read's options and reusable memory. The zero value is ready. It belongs to one
// goroutine, and what Read returned is valid until it is passed to Read again.
type Buffer struct {
	// Memory, if set, limits Read's memory. Read returns budget.ErrShort if no batch fits.
	Memory *budget.Reservation
	// Unsynced lets Read return the records of Lazy and Early transactions before their fsync. A
	// power loss may undo them.
	Unsynced bool
	// NoWait makes Read return a *NotYetError instead of waiting for the bucket.
	NoWait bool
	// NoDownload makes Read return a *BucketError instead of starting a download.
	NoDownload bool
	// Borrow makes Read take memory from shared pools, until the next Read or Release.
	Borrow bool
	// KeepDeleted makes Read return partly deleted batches unfiltered. That saves a copy and a
	// compression. The caller must skip the offsets in Chunk.Deleted.
	KeepDeleted bool
	// Before, if above 0, makes Read leave out the batches that begin at this offset or later.
	Before int64
	// HeadersOnly means that the caller needs only batch headers. Read then makes no bucket
	// requests for offsets at or above Store.Floor. A returned batch may have no records, and its
	// count may include deleted ones.
	HeadersOnly bool

	remoteRefsOnly  bool // Read returns only remote references
	skipsRuns       bool // locate does not compute each batch's live ranges
	remoteRefsAhead int  // remote reference read-ahead depth after the last read, or 0

	bytes   []byte
	batches []record.Batch
	items   []located
	runs    []Range
	deleted []Range
	cursor  segment.Cursor
	scratch record.Scratch
	hint    uint64 // id of the segment that the last step was in
	ahead   readAhead
	past    *machine.ShardState // earlier state for historical reads; see read_snapshot.go
	held    int                 // bytes retained by the last Read result

	borrowed [][]byte // the blocks that Release recycles
}

// Size returns the memory held by the buffer and the last Read result, including unused capacity.
func (b *Buffer) Size() int { return b.held + b.scratch.Size() }

// keptBytes is how much memory a Buffer may retain even for small reads. A single batch is often
// larger than the requested size.
const keptBytes = 4 << 20

// gapBytes is the largest gap between batches that is read through to save a system call. Reading
// that many bytes costs about as much as a call.
const gapBytes = 8 << 10

// gapsMax limits the total gap bytes in one read call.
const gapsMax = 256 << 10

// sparseRuns pools temporary buffers for reads that are mostly gaps. The reader copies its own
// batches out.
var sparseRuns = sync.Pool{New: func() any { return new([2 * gapsMax]byte) }}

// reset prepares the buffer for a read of about max bytes.
func (b *Buffer) reset(max int) {
	if b.Borrow {
		b.Release()
	}
	clear(b.batches) // they may point into memory that is dropped
	b.bytes, b.batches, b.deleted = b.bytes[:0], b.batches[:0], b.deleted[:0]
	b.ahead.prefetchedTo, b.remoteRefsAhead = 0, 0
	if cap(b.bytes) > 4*max && cap(b.bytes) > keptBytes {
		budget.Recycle(b.bytes) // do not retain a buffer that one large batch inflated
		b.bytes = nil
	}
	b.held = cap(b.bytes)
	b.scratch.Memory = b.Memory
}

// take returns n bytes that stay untouched until the next Read.
func (b *Buffer) take(n int) []byte {
	if cap(b.bytes)-len(b.bytes) < n {
		// Earlier results stay in the old block, so doubling a large block would only hold more memory.
		b.bytes = b.newBlock(max(n, min(2*cap(b.bytes), 256<<10)))
		b.held += cap(b.bytes)
	}
	at := len(b.bytes)
	b.bytes = b.bytes[:at+n]
	return b.bytes[at : at+n : at+n]
}

// newBlock returns an empty slice with room for at least n bytes.
func (b *Buffer) newBlock(n int) []byte {
	if !b.Borrow && n <= keptBytes {
		return make([]byte, 0, n)
	}
	block := budget.SpareBuffer(max(n, budget.SpareMin))
	if b.Borrow {
		b.borrowed = append(b.borrowed, block)
	}
	return block
}

// Release frees the memory of the last Read result, which must not be used afterwards.
func (b *Buffer) Release() {
	for _, block := range b.borrowed {
		budget.Recycle(block)
	}
	clear(b.borrowed)
	clear(b.batches)
	b.bytes, b.batches, b.borrowed, b.held = nil, b.batches[:0], b.borrowed[:0], 0
}

// Read returns the shard's live records, starting at offset from. It returns whole batches up to
// max bytes, but at least one if any exists. Deleted records are filtered out of a batch without
// changing its base offset. buf may be nil.
//
// Read returns *UnknownShardError for a missing shard, and *OffsetRangeError if from is outside its
// Bounds. It stops early at damaged data, or at records that must be downloaded. If it has nothing
// to return yet, it waits a few seconds for the repair or download, and then fails with
// *CorruptError or *BucketError.
func (s *Store) Read(sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	if buf == nil {
		buf = &Buffer{}
	}
	c, err := s.read(sh, from, max, buf)
	if err == nil {
		return c, nil
	}
	if s.awaitHealing(err) {
		c, err = s.read(sh, from, max, buf)
	}
	if notYet, is := errors.AsType[*NotYetError](err); is {
		return s.readRemote(notYet, sh, from, max, buf)
	}
	return c, err
}

// read is one attempt of Read, which waits neither for healing nor for the bucket.
func (s *Store) read(sh Shard, from int64, bytes int, buf *Buffer) (Chunk, error) {
	c, err := s.readSteps(sh, from, bytes, buf)
	if buf.remoteRefsAhead > 0 {
		s.readRemoteRefsAhead(sh, c.Next, max(bytes, len(buf.bytes)), buf.remoteRefsAhead)
	}
	return c, err
}

func (s *Store) readSteps(sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	buf.reset(max)
	c := Chunk{Next: from}
	got, strict := 0, true
	for got == 0 || got < max {
		files, loaded := s.filesVersion(), len(buf.batches)
		st, err := s.locate(sh, c.Next, max-got, strict, buf)
		if err == nil && st.name != "" {
			err = s.load(&st, buf, &got, max)
		}
		if errors.Is(err, fs.ErrNotExist) && files != s.filesVersion() {
			continue // the cleaner removed the file before it could be opened
		}
		if errors.Is(err, budget.ErrShort) {
			// Discard the incomplete step's batches, because c.Next does not cover them.
			buf.batches = buf.batches[:loaded]
			if loaded == 0 {
				return Chunk{Next: c.Next}, err
			}
		}
		if err != nil {
			if n := len(buf.batches); n > loaded {
				last := buf.batches[n-1]
				c.Next = last.BaseOffset() + int64(last.LastOffsetDelta()) + 1
			}
			if len(buf.batches) > 0 {
				s.noteDamage(err)
				break // return the valid batches; the next call reports the error
			}
			return Chunk{Next: c.Next}, err
		}
		strict = false
		if st.end > c.Next {
			c.Next = st.end
		}
		if st.name == "" || got+segment.EntryHeaderSize > max {
			break
		}
		if len(buf.items) > 0 && c.Next < buf.items[len(buf.items)-1].End() {
			break
		}
	}
	c.Batches = buf.batches
	if len(buf.deleted) > 0 {
		c.Deleted = buf.deleted
	}
	return c, nil
}

// filesVersion changes when the cleaner removes a segment.
func (s *Store) filesVersion() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.segs.replaced
}

// load reads the located batches that fit into max, verifies them and removes the deleted records.
// It sets st.end to where it stopped.
func (s *Store) load(st *step, buf *Buffer, got *int, max int) error {
	if buf.remoteRefsOnly {
		if buf.items = slices.DeleteFunc(buf.items, func(l located) bool { return !isRemoteRef(l.Loc) }); len(buf.items) == 0 {
			return nil
		}
	}
	if st.object != nil {
		return s.loadRemote(st, buf, got, max)
	}
	size := locatedBytes(buf.items)
	if *got > 0 && *got+size > max {
		size = 0 // a single batch, which is left to the next Read
	}
	if err := buf.Memory.Admit(size); err != nil {
		return err
	}
	f, err := s.files.acquire(st.name)
	if err != nil {
		return unreadable(st.name, 0, err)
	}
	defer s.files.release(f)
	before := len(buf.batches)
	err = s.loadFrom(f, st, buf.items, buf, got, max)
	if err != nil && size > 0 {
		// Release the budget: a fetch may hit uncached remote references in a thousand partitions.
		buf.Memory.Return(locatedBytes(buf.items[len(buf.batches)-before:]))
	}
	return err
}

func (s *Store) loadFrom(f *cachedFile, st *step, items []located, buf *Buffer, got *int, max int) error {
	for len(items) > 0 {
		n, size := nextRun(items, *got, max)
		if n == 0 {
			st.end = items[0].Base
			return nil
		}
		waited, err := s.loadRun(f, st.sealed, items[:n], buf)
		if err != nil {
			return err
		}
		*got += size
		if last := &items[n-1]; waited && *got+segment.EntryHeaderSize <= max {
			s.prefetchShard(Shard(last.Shard), last.End(), max-*got, buf)
		}
		items = items[n:]
	}
	return nil
}

// nextRun returns the count and size of the leading batches that one read call can load. got is the
// size already read. Only the first batch of a Read may exceed max.
func nextRun(items []located, got, max int) (n, size int) {
	for gaps := int64(0); n < len(items); n++ {
		it := &items[n]
		if got+size > 0 && got+size+readSize(&it.Loc) > max {
			break
		}
		if n > 0 {
			before := &items[n-1]
			gap := int64(it.Pos) - int64(before.Pos) - int64(before.Size)
			if gaps += gap; gap < 0 || gap > gapBytes || gaps > gapsMax {
				break
			}
		}
		size += readSize(&it.Loc)
	}
	return n, size
}

// loadRun reads neighbouring batches with one call, and reports whether it waited for the disk. It
// prefetches only in sealed files, because an open segment ends in empty, preallocated space.
func (s *Store) loadRun(f *cachedFile, sealed bool, items []located, buf *Buffer) (waited bool, err error) {
	name, size := f.name, 0
	for i := range items {
		size += int(items[i].Size)
	}
	start := items[0].Pos
	last := &items[len(items)-1]
	span := int(last.Pos + last.Size - start)
	var p, kept []byte
	if span > 2*size {
		run := sparseRuns.Get().(*[2 * gapsMax]byte)
		defer sparseRuns.Put(run)
		p, kept = run[:span], buf.take(size)
	} else {
		p = buf.take(span)
	}
	n, waited, err := f.readTimed(p, int64(start))
	if n < len(p) {
		if err == nil || err == io.EOF {
			err = io.ErrUnexpectedEOF
			return false, s.corruptRead(name, int64(start), err)
		}
		return false, unreadable(name, int64(start), fmt.Errorf("reading %d bytes at %d of %s: %w", len(p), start, name, err))
	}
	if sealed {
		buf.ahead.read(f, int64(start), int64(len(p)))
	}
	for i := range items {
		it := &items[i]
		raw := p[it.Pos-start : it.Pos-start+it.Size]
		if kept != nil {
			n := copy(kept, raw)
			raw, kept = kept[:n:n], kept[n:]
		}
		b, err := parseStored(raw, &it.Loc)
		if err != nil {
			return false, s.corruptRead(name, int64(it.Pos), err)
		}
		if b.IsRemoteRef() && !buf.HeadersOnly {
			if b, err = s.resolve(b, buf); err != nil {
				return false, s.cleanedIfLost(err, it, buf)
			}
		}
		if it.whole {
			buf.batches = append(buf.batches, b)
		} else if err := buf.addLive(b, it); errors.Is(err, budget.ErrShort) {
			return false, err
		} else if err != nil {
			return false, undecodableError{s.corruptRead(name, int64(it.Pos), err)}
		}
	}
	return waited, nil
}

// addLive adds a batch to what the read returns, without its deleted records.
func (b *Buffer) addLive(batch record.Batch, it *located) (err error) {
	if !it.whole && b.KeepDeleted {
		b.noteDeleted(it)
	} else if !it.whole && !batch.IsRemoteRef() {
		runs, at := b.runs[it.from:it.to], 0
		batch, _, err = batch.Filter(func(o int64) bool {
			for at < len(runs) && runs[at].To <= o {
				at++
			}
			return at < len(runs) && runs[at].From <= o
		}, &b.scratch, nil)
		if err != nil {
			return err
		}
		b.held += batch.Len()
		if batch.Count() == 0 {
			return nil // the live offsets have no records, as in a compacted batch
		}
	}
	b.batches = append(b.batches, batch)
	return nil
}

// noteDeleted adds the offsets between a batch's live runs to Chunk.Deleted.
func (b *Buffer) noteDeleted(it *located) {
	from := it.Base
	for _, live := range b.runs[it.from:it.to] {
		if from < live.From {
			b.deleted = append(b.deleted, Range{From: from, To: live.From})
		}
		from = live.To
	}
	if from < it.End() {
		b.deleted = append(b.deleted, Range{From: from, To: it.End()})
	}
}

// excludes reports whether Before leaves out a batch that begins at an offset.
func (b *Buffer) excludes(base int64) bool { return b.Before > 0 && base >= b.Before }

// parseStored checks a batch that was read from the log against its index entry. For a shared
// batch, it overwrites the base offset in raw with that of the index entry.
func parseStored(raw []byte, l *segment.Loc) (record.Batch, error) {
	b, rest, err := record.ParseLogged(raw)
	if err != nil {
		return b, err
	}
	if isSharedAt(b, l) {
		record.SetBase(raw, l.Base, 0)
	}
	if len(rest) > 0 || b.BaseOffset() != l.Base {
		return b, fmt.Errorf("the index says offset %d and %d bytes, the batch says offset %d and %d bytes", l.Base, len(raw), b.BaseOffset(), b.Len())
	}
	return b, nil
}

func (s *Store) corruptRead(name string, pos int64, err error) error {
	s.stats.corruptReads.Add(1)
	return &CorruptError{File: name, Pos: pos, What: err.Error()}
}
