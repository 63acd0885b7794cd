package logstore

import (
	"cmp"
	"time"
)

// keepWritten is how long a node keeps the blocks of its own packs if it needs no room.
const keepWritten = 5 * time.Minute

// writtenBlocks are the newest blocks of this node's packs, so that current consumers and merges
// download nothing. Reading does not change the order in which they leave, because the merge comes
// after the consumers. remoteCache.mu guards them.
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

// dropWritten removes the oldest block while it is due. The lock is held.
func (c *remoteCache) dropWritten(isDue func(*piece) bool) {
	for w := &c.written; len(w.queue) > 0 && isDue(w.queue[0]); w.queue = w.queue[1:] {
		p := w.queue[0]
		delete(w.byID, p.id)
		w.queue[0], w.bytes = nil, w.bytes-p.size
		c.count(-p.size)
	}
}

// writtenBlock returns a block of one of this node's packs, or a loaded one, or nil.
func (c *remoteCache) writtenBlock(id pieceID) *piece {
	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(c.written.byID[id], c.loaded[id])
}
