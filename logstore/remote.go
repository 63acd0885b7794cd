package logstore

import (
	"cmp"
	"context"
	"errors"
	"sort"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// remoteWait is how long a read without Buffer.NoWait waits for the bucket.
const remoteWait = 10 * time.Second

// AwaitRemote calls attempt. Whenever it fails with a *NotYetError, AwaitRemote waits for the
// download and retries. This lets callers read with Buffer.NoWait under their locks, and wait
// outside them. It times out with a *BucketError after a few seconds.
func (s *Store) AwaitRemote(ctx context.Context, attempt func() error) error {
	err := attempt()
	if err != nil && errors.Is(err, ErrNotYet) {
		return s.awaitRemote(ctx, err, attempt)
	}
	return err
}

// awaitRemote retries an attempt that failed with err, for as long as it misses the cache.
func (s *Store) awaitRemote(ctx context.Context, err error, attempt func() error) error {
	limit := time.NewTimer(cmp.Or(s.opts.remoteWait, remoteWait))
	defer limit.Stop()
	for {
		notYet, is := errors.AsType[*NotYetError](err)
		if !is {
			return err
		}
		select {
		case <-notYet.Ready:
		case <-limit.C:
			return &BucketError{notYet.object, errSlowBucket}
		case <-s.closing:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
		err = attempt()
	}
}

// readRemote retries a read after a cache miss.
func (s *Store) readRemote(notYet *NotYetError, sh Shard, from int64, max int, buf *Buffer) (Chunk, error) {
	c := Chunk{Next: from}
	if buf.NoWait {
		return c, notYet
	}
	err := s.awaitRemote(context.Background(), notYet, func() (err error) {
		if c, err = s.read(sh, from, max, buf); err != nil && s.awaitHealing(err) {
			c, err = s.read(sh, from, max, buf)
		}
		return err
	})
	return c, err
}

// remoteStep returns the read step for an offset in a bucket object. Deleted records are never
// returned from the bucket, even for historical reads. The caller must hold the store's lock.
func (s *Store) remoteStep(o *RemoteObject, from int64) (step, error) {
	if !s.st.Shards.Get(o.Shard).IsLive(from) {
		return step{}, ErrCleaned
	}
	return step{name: o.Name, sealed: true, end: o.To, object: o, from: from}, nil
}

// loadRemote reads batches from one block of a bucket object, as load does from a segment.
func (s *Store) loadRemote(st *step, buf *Buffer, got *int, max int) error {
	o, depth := st.object, demanded
	if buf.NoDownload {
		depth = cachedOnly
	}
	index, err := s.remote.index(o, depth)
	if err != nil {
		return err
	}
	i := index.Find(st.from)
	block, err := s.remote.block(o, index, i, depth)
	if err != nil {
		return err
	}
	if st.end, err = s.locateInBlock(o.Shard, block.batches, st.from, max-*got, buf); err != nil {
		return err
	}
	if st.end < 0 {
		st.end = index.Blocks[i].Next
	}
	size := locatedBytes(buf.items)
	if *got > 0 && *got+size > max { // leave this batch for the next Read
		st.end = buf.items[0].Base
		return nil
	}
	if err := buf.Memory.Admit(size); err != nil {
		return err
	}
	freeSpace := buf.take(size)
	for k := range buf.items {
		it := &buf.items[k]
		n := copy(freeSpace, block.batches[it.Pos].Bytes()) // copy, because the caller may modify the result
		b, _, err := record.ParseTrusted(freeSpace[:n:n])
		freeSpace = freeSpace[n:]
		if err == nil {
			err = buf.addLive(b, it)
		}
		if errors.Is(err, budget.ErrShort) {
			return err
		} else if err != nil {
			return &BucketError{o.Name, err}
		}
	}
	*got += size
	if buf.NoDownload {
		return nil // the block stays reserved for the reader that requested it
	}
	finished := st.end == index.Blocks[i].Next
	s.remote.noteRead(block, finished)
	if finished {
		s.readAhead(o, index, i, block.depth+1)
	}
	return nil
}

// locateInBlock lists the block's batches to read in buf.items, where Pos is an index into batches.
// It returns the offset to resume from, or -1 at the end of the block.
func (s *Store) locateInBlock(sh Shard, batches []record.Batch, from int64, max int, buf *Buffer) (end int64, err error) {
	i := sort.Search(len(batches), func(i int) bool { return batches[i].LastOffset() >= from })
	for size := 0; i < len(batches) && len(buf.items) < stepBatches; i++ {
		b := batches[i]
		if size > 0 && (size+b.Len() > max || buf.excludes(b.BaseOffset())) {
			break
		}
		size += b.Len()
		buf.items = append(buf.items, located{Loc: locOf(sh, b.BaseOffset(), b, uint32(i))})
		end = b.LastOffset() + 1
	}
	if i == len(batches) {
		end = -1
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.st.Shards.Get(sh)
	if p == nil {
		return 0, &UnknownShardError{Shard: sh}
	}
	buf.keepLive(p)
	return end, nil
}

// maxAheadDepth limits read-ahead to eight blocks.
const maxAheadDepth = 3

// readAhead prefetches the blocks after block i. depth counts the rounds of read-ahead that the
// reader has consumed, and each round doubles the distance.
func (s *Store) readAhead(o *RemoteObject, index *object.Index, i, depth int) {
	depth = min(depth, maxAheadDepth)
	from := index.Blocks[i].Next
	for range 1 << depth {
		var next *RemoteObject
		s.mu.RLock()
		if p := s.st.Shards.Get(o.Shard); p != nil {
			from = p.Deleted.NextAbsent(max(from, p.First))
			next = s.st.objectAt(o.Shard, from)
		}
		s.mu.RUnlock()
		if next == nil {
			return
		}
		index, err := s.remote.index(next, depth)
		if err != nil {
			return
		}
		i := index.Find(from)
		if _, err := s.remote.block(next, index, i, depth); err != nil && !errors.Is(err, ErrNotYet) {
			return
		}
		from = index.Blocks[i].Next
	}
}

// asBatch describes an object to walkShard as one large batch.
func (s *Store) asBatch(o *RemoteObject) located {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return located{remote: true, Loc: segment.Loc{
		Shard: uint64(o.Shard), Base: o.From, Span: uint32(o.To - o.From),
		Size: uint32(s.st.liveBytesOf(o)), MaxTime: o.MaxTime,
	}}
}

// findRemoteTime finds the first record with a timestamp of at least ts, in the object that
// contains offset from. It does not download blocks whose records are all older.
func (s *Store) findRemoteTime(ctx context.Context, sh Shard, from, ts int64, buf *Buffer) (offset, timestamp int64, found bool, err error) {
	s.mu.RLock()
	o := s.st.objectAt(sh, from)
	s.mu.RUnlock()
	if o == nil {
		return 0, 0, false, nil // the object was removed concurrently
	}
	var index *object.Index
	attempt := func() (err error) {
		index, err = s.remote.index(o, demanded)
		return err
	}
	if err := s.AwaitRemote(ctx, attempt); err != nil {
		return 0, 0, false, err
	}
	for from < o.To && ctx.Err() == nil {
		i := index.FindTime(from, ts)
		if i == len(index.Blocks) {
			break
		}
		chunk, more, err := s.ReadFrom(sh, max(from, index.Blocks[i].First), budget.Small, buf)
		if err != nil || !more {
			return 0, 0, false, err
		}
		for _, b := range chunk.Batches {
			if offset, timestamp, found, err = record.FirstOffsetAtOrAfterTime(b, ts, &buf.scratch); err != nil || found {
				return offset, timestamp, found, err
			}
		}
		from = chunk.Next
	}
	return 0, 0, false, ctx.Err()
}
