package logstore

import (
	"sort"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Read-ahead uses hints that make the OS load data into its page cache. It needs no goroutines and
// none of the store's memory.

// readAhead detects large sequential reads of a file and prefetches the next range. The OS's own
// read-ahead window is smaller than such a read.
type readAhead struct {
	file *cachedFile
	end  int64 // end position of the previous read
	// prefetchedTo is the offset up to which the current Read has prefetched its batches.
	prefetchedTo int64
}

const minPrefetchRead = 128 << 10

// indexAhead is how much of a segment's index is prefetched for a sequential reader. Eight blocks
// cover a few thousand batches.
const indexAhead = 32 << 10

func (r *readAhead) read(f *cachedFile, pos, size int64) {
	continues := r.file == f && pos >= r.end && pos-r.end <= gapBytes
	r.file, r.end = f, pos+size
	if continues && size >= minPrefetchRead {
		f.prefetch(r.end, size)
	}
}

const (
	// A read counts as a page cache miss if it takes longer than diskWait plus copyTime per byte. A
	// cache hit takes a microsecond or two.
	diskWait = 30 * time.Microsecond
	copyTime = time.Nanosecond

	// aheadBatches and aheadSegments bound what is prefetched at a time. A small batch takes a page
	// or two of the cache.
	aheadBatches  = 4096
	aheadSegments = 32
)

// readTimed calls ReadAt and reports whether it missed the page cache. waited is always false if
// the file does not support prefetching.
func (f *cachedFile) readTimed(p []byte, pos int64) (n int, waited bool, err error) {
	if _, can := f.File.(vfs.Prefetcher); !can {
		n, err = f.ReadAt(p, pos)
		return n, false, err
	}
	began := time.Now()
	n, err = f.ReadAt(p, pos)
	return n, time.Since(began) > diskWait+time.Duration(len(p))*copyTime, err
}

// prefetchShard prefetches all the batches that a read will load, starting at offset from. A
// low-traffic shard's batches are scattered, so the read would otherwise wait for the disk once per
// batch. Errors are ignored, because the read will report them.
func (s *Store) prefetchShard(sh Shard, from int64, bytes int, buf *Buffer) {
	if from < buf.ahead.prefetchedTo {
		return
	}
	ahead := Buffer{Unsynced: buf.Unsynced, Before: buf.Before, past: buf.past, hint: buf.hint}
	for steps, batches := 0, 0; steps < aheadSegments && batches < aheadBatches && bytes > 0; steps++ {
		st, err := s.locate(sh, from, bytes, false, &ahead)
		if err != nil || st.name == "" || st.object != nil {
			break
		}
		items := ahead.items[:min(len(ahead.items), aheadBatches-batches)]
		s.prefetchBatches(st.name, items)
		from, bytes, batches = st.end, bytes-locatedBytes(items), batches+len(items)
		if len(items) < len(ahead.items) {
			from = ahead.items[len(items)].Base
		}
		if steps == 0 && st.sealed && bytes > 0 {
			s.prefetchIndexes(sh, ahead.hint)
		}
	}
	buf.ahead.prefetchedTo = from
}

// prefetchBatches issues one prefetch hint for each read call needed to load items.
func (s *Store) prefetchBatches(name string, items []located) {
	f, err := s.files.acquire(name)
	if err != nil {
		return
	}
	defer s.files.release(f)
	for all := locatedBytes(items); len(items) > 0; {
		n, _ := nextRun(items, 0, all)
		first, last := &items[0], &items[n-1]
		f.prefetch(int64(first.Pos), int64(last.Pos)+int64(last.Size)-int64(first.Pos))
		items = items[n:]
	}
}

// prefetchIndexes prefetches the shard's index blocks in the segments that follow the given id.
func (s *Store) prefetchIndexes(sh Shard, after uint64) {
	s.mu.RLock()
	sealed := s.segs.sealed
	s.mu.RUnlock()
	i := sort.Search(len(sealed), func(i int) bool { return sealed[i].header.ID > after })
	for left := aheadSegments; i < len(sealed) && left > 0; i++ {
		g := sealed[i]
		if !g.index.Has(uint64(sh)) {
			continue
		}
		left--
		if f, err := s.files.acquire(g.name); err == nil {
			f.prefetch(g.index.SeekReads(uint64(sh), 0))
			s.files.release(f)
		}
	}
}
