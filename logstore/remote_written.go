package logstore

import (
	"cmp"
	"time"
)

// keepWritten is the longest time that a node caches the blocks of packs that it uploaded.
const keepWritten = 5 * time.Minute

// writtenBlocks caches the newest blocks that this node uploaded, so that caught-up consumers and
// merges need no downloads. Eviction is FIFO regardless of reads, because the merge reads a block
// after the consumers do. remoteCache.mu guards it.
type writtenBlocks struct {
	byID  map[pieceID]*piece
	queue []*piece // the oldest first
	bytes int64
}

// PackCacheBytes returns how many bytes of its own packs the node can keep in memory.
func (s *Store) PackCacheBytes() int64 { return s.remote.capacity / 2 }

func (c *remoteCache) keepWritten(blocks []*piece) {
	w, now := &c.written, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.byID == nil {
		w.byID = map[pieceID]*piece{}
	}
	for _, p := range blocks {
		p.used, w.byID[p.id], w.queue = now, p, append(w.queue, p)
		w.bytes += p.size
		c.count(p.size)
	}
	c.dropWritten(func(*piece) bool { return w.bytes > c.s.PackCacheBytes() })
	c.evict(c.capacity, func(p *piece) bool { return p.spent })
	c.evict(c.capacity, (*piece).isFree)
}

// dropWritten evicts blocks, oldest first, until isDue returns false. The caller holds the lock.
func (c *remoteCache) dropWritten(isDue func(*piece) bool) {
	for w := &c.written; len(w.queue) > 0 && isDue(w.queue[0]); w.queue = w.queue[1:] {
		p := w.queue[0]
		delete(w.byID, p.id)
		w.queue[0], w.bytes = nil, w.bytes-p.size
		c.count(-p.size)
	}
}

// writtenBlock returns a block that this node uploaded or that LoadPacks holds, or nil.
func (c *remoteCache) writtenBlock(id pieceID) *piece {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.written.byID[id], c.loaded[id])
}
