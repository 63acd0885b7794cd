package logstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// farBucket has a limited bandwidth that all transfers share evenly. It is used in a bubble.
type farBucket struct {
	bucket.Bucket
	wire chan struct{} // is held while a packet crosses

	mu             sync.Mutex
	latency        time.Duration
	rate           int // bytes a second; 0: unlimited
	hangs          func(name string) bool
	underWay, most int
}

func (b *farBucket) set(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

func (b *farBucket) cross(ctx context.Context, name string, bytes int) error {
	const packet = 16 << 10
	b.mu.Lock()
	latency, rate, hangs := b.latency, b.rate, b.hangs != nil && b.hangs(name)
	b.underWay++
	b.most = max(b.most, b.underWay)
	b.mu.Unlock()
	defer b.set(func() { b.underWay-- })
	if hangs {
		<-ctx.Done()
	}
	time.Sleep(latency)
	for ; bytes > 0 && rate > 0 && ctx.Err() == nil; bytes -= packet {
		b.wire <- struct{}{}
		time.Sleep(time.Duration(min(bytes, packet)) * time.Second / time.Duration(rate))
		<-b.wire
		bucket.Moved(ctx)
	}
	return ctx.Err()
}

func (b *farBucket) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	if err := b.cross(ctx, name, len(p)); err != nil {
		return 0, err
	}
	return b.Bucket.Get(ctx, name, off, p)
}

func (b *farBucket) Put(ctx context.Context, name string, data []byte) error {
	if err := b.cross(ctx, name, len(data)); err != nil {
		return err
	}
	return b.Bucket.Put(ctx, name, data)
}

type farStore struct {
	*Store
	t   *testing.T
	far *farBucket
}

func withFarBucket(t *testing.T, test func(x farStore)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		far := &farBucket{Bucket: buckettest.NewMemory(), wire: make(chan struct{}, 1)}
		s := openMem(t, vfs.NewMem(), func(o *Options) { o.Bucket, o.SegmentBytes, o.RemoteCache = far, 8<<20, 64<<20 })
		defer s.Close()
		test(farStore{s, t, far})
	})
}

// shardWith creates a shard with batches of one record.
func (x farStore) shardWith(name string, batches, bytes int) Shard {
	sh := newShard(x.t, x.Store, name)
	for range batches {
		mustCommit(x.t, x.Store, AppendBatch(sh, batchOf(1, strings.Repeat("x", bytes))))
	}
	return sh
}

func (x farStore) remoteShards(n, bytes int) (shards []Shard) {
	for i := range n {
		shards = append(shards, x.shardWith(fmt.Sprint(i), 1, bytes))
		mustOffload(x.t, x.Store, shards[i], math.MaxInt64)
	}
	return shards
}

// readAtOnce reads the first batch of each shard, and returns when each has come or failed.
func (x farStore) readAtOnce(shards []Shard) (times []time.Duration, failed error) {
	begun := time.Now()
	var mu sync.Mutex
	failed = TryInParallel(nil, len(shards), len(shards), func(i int) error {
		for {
			_, err := x.Read(shards[i], 0, 1, &Buffer{NoWait: true})
			notYet, is := errors.AsType[*NotYetError](err)
			if !is {
				mu.Lock()
				defer mu.Unlock()
				times = append(times, time.Since(begun))
				return err
			}
			<-notYet.Ready
		}
	})
	return times, failed
}

func TestASlowLineDeliversBlocksOneAfterAnother(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		const blocks, each = 16, 40 * time.Second // one block alone takes longer than downloadStall
		shards := x.remoteShards(blocks, object.BlockSize-1000)
		x.far.set(func() { x.far.rate = object.BlockSize / int(each.Seconds()) })
		times, err := x.readAtOnce(shards)
		if err != nil || times[blocks/2] > (blocks/2+4)*each || times[blocks-1] > (blocks+1)*each {
			x.t.Errorf("the blocks have come after %v: %v", times, err)
		}
	})
}

func TestADistantBucketGetsManyRequestsAtOnce(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		shards := x.remoteShards(40, object.BlockSize/2)
		x.far.set(func() { x.far.latency = time.Second })
		if times, err := x.readAtOnce(shards); err != nil || times[len(times)-1] > 5*time.Second || x.far.most > maxDownloads {
			x.t.Errorf("with %d requests at a time, the blocks have come after %v: %v", x.far.most, times, err)
		}
	})
}

func TestObjectsThatHangLeaveTheLineToOthers(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		shards := x.remoteShards(7, object.BlockSize-1000)
		for _, o := range x.AllObjects() { // only the blocks are to hang
			x.remote.index(&o, demanded)
		}
		synctest.Wait()
		sound := x.AllObjects()[6].Name
		x.far.set(func() { x.far.hangs = func(name string) bool { return name != sound } })
		for _, sh := range shards[:6] {
			x.Read(sh, 0, 1, &Buffer{NoWait: true})
		}
		synctest.Wait()
		if _, err := x.Read(shards[6], 0, 1, nil); err != nil {
			x.t.Errorf("the sound object: %v", err)
		}
		if _, err := x.readAtOnce(shards[:6]); !errors.Is(err, errSlowBucket) {
			x.t.Errorf("the objects that hang: %v", err)
		}
	})
}

func TestAnUploadTakesAsLongAsItMoves(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		sh := x.shardWith("a", 1, 1<<20)
		x.far.set(func() { x.far.hangs = func(string) bool { return true } })
		if _, _, err := x.Offload(x.t.Context(), sh, Offload{Before: 1, MinBytes: 1}); !errors.Is(err, context.DeadlineExceeded) {
			x.t.Errorf("an upload that hangs: %v", err)
		}
		x.far.set(func() { x.far.hangs, x.far.rate = nil, 1<<20/int(2*transferStall.Seconds()) })
		mustOffload(x.t, x.Store, sh, 1)
	})
}

func TestUploadsOfOneShardOverlapAndEndInOrder(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		sh := x.shardWith("a", 6, 1000)
		uploadThree := func() (entered int32) {
			var n atomic.Int32
			InParallel(nil, 3, 3, func(i int) {
				time.Sleep(time.Duration(i) * time.Millisecond)
				if _, ok, _ := x.Offload(x.t.Context(), sh, Offload{Before: 6, MinBytes: 1, MaxBytes: 2500}); ok {
					n.Add(1)
				}
			})
			return n.Load()
		}
		first := fmt.Sprintf("%d-0-", sh)
		x.far.set(func() { x.far.hangs = func(name string) bool { return strings.HasPrefix(name, first) } })
		if n := uploadThree(); n != 0 || x.Floor(sh) != 0 {
			x.t.Fatalf("behind an upload that has failed, %d objects have raised the floor to %d", n, x.Floor(sh))
		}
		x.far.set(func() { x.far.hangs, x.far.latency, x.far.most = nil, time.Second, 0 })
		if n := uploadThree(); n != 3 || x.far.most != 3 || x.Floor(sh) != 6 || len(values(x.t, x.Store, sh, 0, 1<<20)) != 6 {
			x.t.Errorf("%d objects, %d at a time, have raised the floor to %d", n, x.far.most, x.Floor(sh))
		}
	})
}

func TestSearchesOfRemoteShardsOverlap(t *testing.T) {
	withFarBucket(t, func(x farStore) {
		shards := append(x.remoteShards(4*searchesAtOnce, 10), x.shardWith("local", 1, 10))
		search := func() (found int32, took time.Duration, err error) {
			begun := time.Now()
			var n atomic.Int32
			err = x.SearchEach(shards, func(i int) error {
				_, _, ok, err := x.OffsetByTime(x.t.Context(), shards[i], 0)
				if ok {
					n.Add(1)
				}
				return err
			})
			return n.Load(), time.Since(begun), err
		}
		x.far.set(func() { x.far.hangs = func(string) bool { return true } })
		if _, took, err := search(); !errors.As(err, new(*BucketError)) || took > remoteWait {
			x.t.Errorf("with a bucket that hangs, the search ends after %v with %v", took, err)
		}
		time.Sleep(2 * idleTTL)
		x.far.set(func() { x.far.hangs, x.far.latency = nil, time.Second })
		if found, took, err := search(); err != nil || int(found) != len(shards) || took > 8*time.Second {
			x.t.Errorf("%d offsets were found in %v: %v", found, took, err)
		}
	})
}
