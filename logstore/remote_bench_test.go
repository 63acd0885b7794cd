package logstore

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

// distant is a bucket like a cloud's: each request has a latency, and a rate of its own.
type distant struct{ bucket.Bucket }

func (d distant) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	const latency, bytesPerSecond = 30 * time.Millisecond, 90 << 20
	time.Sleep(latency + time.Duration(len(p))*time.Second/bytesPerSecond)
	return d.Bucket.Get(ctx, name, off, p)
}

// BenchmarkRemoteRead compares one reader of a shard with a plain download of its objects.
func BenchmarkRemoteRead(b *testing.B) {
	const bytes = 256 << 20 // four times the cache
	far := distant{buckettest.NewMemory()}
	s, err := Open(Options{Dir: b.TempDir(), Bucket: far})
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	check(err)
	defer s.Close()
	created, err := s.Commit(b.Context(), Txn{Do: []Op{CreateShard("a")}})
	check(err)
	sh, value := created.Shard(0), strings.Repeat("x", 64<<10)
	for range bytes / len(value) {
		_, err := s.Commit(b.Context(), Txn{Do: []Op{AppendBatch(sh, batchOf(1, value))}, Wait: Relaxed})
		check(err)
	}
	check(s.Sync(b.Context()))
	for more := true; more; {
		_, more, err = s.Offload(b.Context(), sh, Offload{Before: math.MaxInt64, MinBytes: 1})
		check(err)
	}
	var plain, read time.Duration
	var buf Buffer
	for b.Loop() {
		begun := time.Now()
		for _, o := range s.AllObjects() {
			_, err := far.Get(b.Context(), o.Name, 0, make([]byte, o.Size))
			check(err)
		}
		plain += time.Since(begun)
		begun = time.Now()
		for from, more := int64(0), true; more; {
			var chunk Chunk
			chunk, more, err = s.ReadFrom(sh, from, 256<<10, &buf)
			check(err)
			from = chunk.Next
		}
		read += time.Since(begun)
	}
	b.ReportMetric(plain.Seconds()/read.Seconds(), "of-a-plain-download")
	b.ReportMetric(float64(s.RemoteStats().DownloadedBytes)/float64(b.N)/bytes, "downloaded/read")
}
