package logstore

import (
	"sort"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Reads tell the system what they will need next, and the system fetches it into its page cache
// meanwhile. So reading ahead takes no goroutine and none of the store's memory.

// readAhead sees when a file is read from front to back in large pieces, and has the next piece
// fetched while the last one is looked at: the system's own read-ahead is shorter than a piece.
type readAhead struct {
	file *cachedFile
	end  int64 // of the last piece
	// announced is the offset up to which the current Read has announced its batches.
	announced int64
}

// largePiece is from what size on a piece is worth a hint.
const largePiece = 128 << 10

// indexAhead is how much of a segment's index is fetched ahead by one who reads on in it: eight
// blocks, for some thousands of batches.
const indexAhead = 32 << 10

func (r *readAhead) read(f *cachedFile, pos, size int64) {
	goesOn := r.file == f && pos >= r.end && pos-r.end <= gapBytes
	r.file, r.end = f, pos+size
	if goesOn && size >= largePiece {
		f.prefetch(r.end, size)
	}
}

const (
	// A read call has waited for the disk if it took diskWait longer than a copy of its bytes, which
	// takes less than copyTime each. The page cache answers in a microsecond or two.
	diskWait = 30 * time.Microsecond
	copyTime = time.Nanosecond

	// aheadBatches and aheadSegments bound what is announced at a time. A small batch takes a page or
	// two of the cache.
	aheadBatches  = 4096
	aheadSegments = 32
)

// readTimed is ReadAt, and also reports whether the call has waited for a disk that takes hints.
func (f *cachedFile) readTimed(p []byte, pos int64) (n int, waited bool, err error) {
	if _, can := f.File.(vfs.Prefetcher); !can {
		n, err = f.ReadAt(p, pos)
		return n, false, err
	}
	began := time.Now()
	n, err = f.ReadAt(p, pos)
	return n, time.Since(began) > diskWait+time.Duration(len(p))*copyTime, err
}

// announce has the disk fetch, all at once, the batches that a read will load from an offset on. A
// quiet shard's batches lie scattered among those of others, and the read would otherwise wait for
// each in turn. announce ignores errors, because the read meets them again.
func (s *Store) announce(sh Shard, from int64, bytes int, buf *Buffer) {
	if from < buf.ahead.announced {
		return
	}
	ahead := Buffer{Unsynced: buf.Unsynced, Before: buf.Before, past: buf.past, hint: buf.hint}
	for steps, batches := 0, 0; steps < aheadSegments && batches < aheadBatches && bytes > 0; steps++ {
		st, err := s.locate(sh, from, bytes, false, &ahead)
		if err != nil || st.name == "" || st.object != nil {
			break
		}
		items := ahead.items[:min(len(ahead.items), aheadBatches-batches)]
		s.announceBatches(st.name, items)
		from, bytes, batches = st.end, bytes-locatedBytes(items), batches+len(items)
		if len(items) < len(ahead.items) {
			from = ahead.items[len(items)].Base
		}
		if steps == 0 && st.sealed && bytes > 0 {
			s.announceIndexes(sh, ahead.hint)
		}
	}
	buf.ahead.announced = from
}

// announceBatches gives one hint for each read call that the batches of a file will take.
func (s *Store) announceBatches(name string, items []located) {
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

// announceIndexes has the index blocks fetched that find a shard in the segments after one.
func (s *Store) announceIndexes(sh Shard, after uint64) {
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
