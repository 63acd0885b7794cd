package logstore

import (
	"container/heap"
	"io"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// indexWalk is a cursor in the index of one sealed segment.
type indexWalk struct {
	segment.Cursor
	at  segment.Loc
	pos int // the segment's position in the log
}

func (w *indexWalk) advance() (bool, error) {
	var err error
	w.at, err = w.Next()
	if err == io.EOF {
		return false, nil
	}
	return err == nil, err
}

// walks is a heap of index cursors, ordered by shard and then by segment. It yields each shard's
// batches in offset order.
type walks []*indexWalk

func (h walks) Len() int      { return len(h) }
func (h walks) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h walks) Less(i, j int) bool {
	if h[i].at.Shard != h[j].at.Shard {
		return h[i].at.Shard < h[j].at.Shard
	}
	return h[i].pos < h[j].pos
}
func (h *walks) Push(x any) { *h = append(*h, x.(*indexWalk)) }
func (h *walks) Pop() any {
	old := *h
	x := old[len(old)-1]
	*h = old[:len(old)-1]
	return x
}

// cachedReader reads through the file cache, so that walking many files needs few descriptors.
type cachedReader struct {
	files *fileCache
	name  string
}

func (c cachedReader) ReadAt(p []byte, pos int64) (int, error) {
	f, err := c.files.acquire(c.name)
	if err != nil {
		return 0, err
	}
	defer c.files.release(f)
	return f.ReadAt(p, pos)
}

// walkCoverage compares the state with the segments' indexes. It calls lost for each range of live
// offsets that no batch holds, and twice for each range that several batches hold. Either may be
// nil. Offloaded offsets are skipped. Memory use depends only on the number of segments.
func walkCoverage(files *fileCache, sealed []*sealedSegment, st *state, lost, twice func(LostRange)) error {
	var h walks
	for i, g := range sealed {
		w := &indexWalk{pos: i}
		if err := g.index.Seek(&w.Cursor, cachedReader{files, g.name}, 0, 0); err != nil {
			return g.corrupt(err)
		}
		more, err := w.advance()
		if err != nil {
			return g.corrupt(err)
		}
		if more {
			h = append(h, w)
		}
	}
	heap.Init(&h)
	var failed error
	report := func(f func(LostRange), id Shard, sh *machine.ShardState, from, to int64) {
		if from = max(from, sh.First); f != nil && from < min(to, sh.Next) {
			st.outsideObjects(id, Range{From: from, To: min(to, sh.Next)}, func(local Range) {
				sh.Deleted.Absent(local.From, local.To, func(r Range) { f(LostRange{id, r}) })
			})
		}
	}
	st.Shards.All(func(id Shard, sh *machine.ShardState) bool {
		covered := int64(0)
		for len(h) > 0 && h[0].at.Shard <= uint64(id) {
			w := h[0]
			if w.at.Shard == uint64(id) {
				report(lost, id, sh, covered, w.at.Base)
				report(twice, id, sh, w.at.Base, min(covered, w.at.End()))
				covered = max(covered, w.at.End())
			}
			more, err := w.advance()
			if err != nil {
				failed = sealed[w.pos].corrupt(err)
				return false
			}
			if more {
				heap.Fix(&h, 0)
			} else {
				heap.Pop(&h)
			}
		}
		report(lost, id, sh, covered, sh.Next)
		return true
	})
	return failed
}
