package logstore

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

const (
	// The cache may use 1/cacheShare of the memory budget. That leaves half of the read-ahead
	// memory for queues.
	cacheShare = 8
	// failureTTL is how long a download error is cached before the download is retried.
	failureTTL = 500 * time.Millisecond
	// reservationTTL is how long a cached block is reserved for the reader that requested it.
	reservationTTL = 5 * time.Second
	// idleTTL is how long an unused block or index stays cached.
	idleTTL       = time.Minute
	batchOverhead = 24
	// pieceOverhead is the memory overhead of a cache entry. It can exceed a small pack block.
	pieceOverhead = 512
)

// demanded is the read-ahead depth of a download that a reader is waiting for. Prefetches have a
// positive depth.
const demanded = 0

// cachedOnly is a special read-ahead depth that forbids starting a download.
const cachedOnly = -1

// RemoteStats holds statistics about reads from the bucket.
type RemoteStats struct {
	Downloads       int64 // blocks and indexes downloaded
	DownloadedBytes int64
	Failures        int64 // failed downloads
	CacheBytes      int64
}

func (s *Store) RemoteStats() RemoteStats {
	s.remote.mu.Lock()
	defer s.remote.mu.Unlock()
	return s.remote.stats
}

// pieceID is a cache key. block is a block number in an object, -1 for the object's index, or a
// byte position in a pack.
type pieceID struct {
	object string
	block  int
}

// piece is a cache entry: a block or index that is downloaded or being downloaded.
type piece struct {
	id    pieceID
	depth int
	ready chan struct{} // is closed when the download has ended
	// urgent means that a reader is waiting for the download.
	urgent atomic.Bool

	// The download sets these, and they never change afterwards.
	index   *object.Index
	batches []record.Batch
	err     error

	// remoteCache.mu guards the rest.
	size   int64
	place  *list.Element
	used   time.Time
	done   bool
	wanted bool // a reader has asked for it and not got it yet
	begun  bool // a reader has read from it
	spent  bool // a reader has reached its end
}

// isAbandoned reports whether readers abandoned the block partway, for example after peeking at the
// head of a queue.
func (p *piece) isAbandoned(now time.Time) bool {
	return p.begun && !p.wanted && now.Sub(p.used) > reservationTTL
}

// isFree reports whether the piece is downloaded, and reserved for no reader.
func (p *piece) isFree() bool { return p.done && !p.wanted && p.err == nil }

// remoteCache downloads and caches the blocks and indexes of bucket objects. None of its methods
// waits for the bucket.
type remoteCache struct {
	s        *Store
	capacity int64
	ctx      context.Context // ends when the store closes
	cancel   context.CancelFunc
	limiter  downloadLimiter
	running  sync.WaitGroup

	mu        sync.Mutex
	pieces    map[pieceID]*piece
	unspent   map[*piece]struct{} // the few blocks not yet read to the end; see makeSpace
	written   writtenBlocks
	loaded    map[pieceID]*piece // blocks held and accounted for by LoadPacks
	order     list.List          // the least recently used first
	memory    *budget.Account
	freeSpace chan struct{} // is closed when there may be room again; nil if nobody waits
	failing   bool          // the last download failed
	stats     RemoteStats
}

// start initializes the cache and starts its goroutine, if the store has a bucket.
func (c *remoteCache) start(s *Store) {
	if c.s = s; s.opts.Bucket == nil {
		return
	}
	c.capacity = s.opts.RemoteCache
	if s.opts.Memory != nil {
		c.capacity = min(c.capacity, s.opts.Memory.Stats().Limit/cacheShare)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.limiter.window, c.pieces, c.unspent = windowFirst, map[pieceID]*piece{}, map[*piece]struct{}{}
	c.memory = s.opts.Memory.Account(budget.ReadAhead, nil)
	s.tasks.Go(c.run)
}

func (c *remoteCache) run() {
	tick := time.NewTicker(cleanInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.expire()
			c.limiter.admit()
		case <-c.s.stopTasks:
			c.close()
			return
		}
	}
}

func (c *remoteCache) close() {
	c.mu.Lock()
	c.cancel() // under the lock, so that no download starts afterwards
	c.mu.Unlock()
	c.running.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropWritten(func(*piece) bool { return true })
	c.evict(0, func(*piece) bool { return true })
	c.wakeWaiters()
}

// spawn runs a transfer on a goroutine for which the store's Close waits. It reports false if the
// store is closed.
func (c *remoteCache) spawn(transfer func(context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return false
	}
	c.running.Go(func() { transfer(c.ctx) })
	return true
}

// expire ends the reservations of readers that have not come back, and frees idle memory.
func (c *remoteCache) expire() {
	now, tight := time.Now(), c.s.opts.Memory.IsTight(budget.ReadAhead)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pieces {
		if p.done && now.Sub(p.used) > reservationTTL {
			p.wanted = false
		}
		if p.done && !p.wanted && (now.Sub(p.used) > idleTTL || tight && p.spent) {
			c.remove(p)
		}
	}
	c.dropWritten(func(p *piece) bool { return now.Sub(p.used) > keepWritten })
	c.wakeWaiters()
}

// index returns the index of an object. The errors are those of get.
func (c *remoteCache) index(o *RemoteObject, depth int) (*object.Index, error) {
	p, err := c.get(pieceID{o.Name, -1}, int64(o.info.IndexSize), depth, func(ctx context.Context, p *piece) (err error) {
		p.index, err = object.ReadIndex(ctx, c.s.requests(), o.Name, o.info)
		return err
	})
	if err != nil {
		return nil, err
	}
	return p.index, nil
}

// block returns a block of an object. The caller reports with noteRead when it has read from it.
func (c *remoteCache) block(o *RemoteObject, index *object.Index, i, depth int) (*piece, error) {
	return c.get(pieceID{o.Name, i}, int64(index.Blocks[i].Size), depth, func(ctx context.Context, p *piece) (err error) {
		p.batches, err = index.ReadBlock(ctx, c.s.requests(), o.Name, i)
		return err
	})
}

// get returns a piece from the cache, or starts its download and returns a *NotYetError. Other
// errors are *BucketError and ErrClosed.
func (c *remoteCache) get(id pieceID, size int64, depth int, fetch func(context.Context, *piece) error) (*piece, error) {
	if c.s.opts.Bucket == nil {
		return nil, &BucketError{id.object, errNoBucket}
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return nil, ErrClosed
	}
	p := c.pieces[id]
	if p != nil && p.done && p.err != nil && !p.wanted && now.Sub(p.used) > failureTTL {
		c.remove(p)
		p = nil
	}
	if p == nil && depth == cachedOnly {
		return nil, &BucketError{id.object, errNotCached}
	}
	if p == nil {
		// Always admit an index, because the cached blocks cannot be used without it.
		if !c.makeSpace(size, depth, now) && id.block >= 0 {
			if c.freeSpace == nil {
				c.freeSpace = make(chan struct{})
			}
			return nil, &NotYetError{Ready: c.freeSpace, object: id.object, lacksFreeSpace: true}
		}
		p = &piece{id: id, depth: depth, ready: make(chan struct{})}
		p.urgent.Store(depth == demanded)
		p.place, c.pieces[id] = c.order.PushBack(p), p
		if id.block >= 0 {
			c.unspent[p] = struct{}{}
		}
		c.resize(p, size)
		c.running.Go(func() { c.download(p, size, fetch) })
	}
	switch {
	case !p.done:
		p.wanted = p.wanted || depth == demanded
		p.urgent.Store(p.wanted)
		return nil, &NotYetError{Ready: p.ready, object: id.object}
	case p.err != nil:
		p.wanted = p.wanted && depth != demanded
		return nil, &BucketError{id.object, p.err}
	case depth == demanded:
		p.used, p.wanted = now, p.wanted && id.block >= 0
		c.order.MoveToBack(p.place)
	}
	return p, nil
}

// noteRead ends the reservation of a block, and reports whether this was its first read.
func (c *remoteCache) noteRead(p *piece, finished bool) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	first = !p.begun
	p.wanted, p.begun, p.spent = false, true, finished
	if finished {
		delete(c.unspent, p)
	} else if c.pieces[p.id] == p {
		c.unspent[p] = struct{}{}
	}
	c.wakeWaiters()
	return first
}

// makeSpace evicts entries to free size bytes, and reports whether the new entry may be added.
// Read-ahead evicts only fully read or abandoned blocks, and leaves half of the cache for waiting
// readers.
func (c *remoteCache) makeSpace(size int64, depth int, now time.Time) bool {
	if depth != demanded && (c.unread(now)+size > (c.capacity-c.written.bytes)/2 || c.s.opts.Memory.IsTight(budget.ReadAhead)) {
		return false
	}
	goal := c.capacity - size
	c.evict(goal, func(p *piece) bool { return p.spent })
	c.evict(goal, func(p *piece) bool { return p.isAbandoned(now) })
	if depth != demanded {
		return c.stats.CacheBytes <= goal
	}
	c.evict(goal, func(p *piece) bool { return p.isFree() && p.id.block >= 0 })
	if size < c.capacity/2 { // dropping the indexes would hardly help a larger block
		c.evict(goal, (*piece).isFree)
	}
	if c.stats.CacheBytes <= goal {
		return true
	}
	// Admit an oversized block if the cache holds no other block.
	for _, p := range c.pieces {
		if p.id.block >= 0 && p.size > 0 {
			return false
		}
	}
	return true
}

// unread returns the bytes of the blocks that readers are yet to finish.
func (c *remoteCache) unread(now time.Time) (bytes int64) {
	for p := range c.unspent {
		if !p.isAbandoned(now) {
			bytes += p.size
		}
	}
	return bytes
}

// evict removes entries for which may returns true, in LRU order, until the cache holds at most
// goal bytes.
func (c *remoteCache) evict(goal int64, may func(*piece) bool) {
	for e := c.order.Front(); e != nil && c.stats.CacheBytes > goal; {
		p := e.Value.(*piece)
		e = e.Next()
		if may(p) {
			c.remove(p)
		}
	}
}

func (c *remoteCache) remove(p *piece) {
	delete(c.pieces, p.id)
	delete(c.unspent, p)
	c.order.Remove(p.place)
	c.resize(p, 0)
}

func (c *remoteCache) resize(p *piece, size int64) {
	c.count(size - p.size)
	p.size = size
}

func (c *remoteCache) count(bytes int64) {
	c.stats.CacheBytes += bytes
	c.memory.Set(int(c.stats.CacheBytes))
}

func (c *remoteCache) wakeWaiters() {
	if c.freeSpace != nil {
		close(c.freeSpace)
		c.freeSpace = nil
	}
}

func (c *remoteCache) download(p *piece, size int64, fetch func(context.Context, *piece) error) {
	p.err = c.limiter.run(c.ctx, size, &p.urgent, func(ctx context.Context) error {
		return orSlowBucket(ctx, fetch(ctx, p))
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(p.ready)
	p.done, p.used = true, time.Now()
	if p.err == nil {
		c.resize(p, size+int64(len(p.batches))*batchOverhead+pieceOverhead)
		c.stats.Downloads++
		c.stats.DownloadedBytes += size
		c.failing = false
		return
	}
	c.resize(p, 0)
	c.wakeWaiters()
	c.stats.Failures++
	if !c.failing && c.ctx.Err() == nil {
		c.s.opts.log.Warnf("remote records cannot be read: %v", &BucketError{p.id.object, p.err})
	}
	c.failing = true
}

// orSlowBucket replaces err with errSlowBucket if the request's context has ended. A reader could
// otherwise mistake the error for its own cancellation.
func orSlowBucket(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errSlowBucket
	}
	return err
}
