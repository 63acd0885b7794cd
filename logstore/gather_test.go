package logstore

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// keepIntakeBusy has a request wait in the intake at all times, until the returned function is
// called. The requests have no operations, so they never fill a group.
func keepIntakeBusy(s *Store) (end func()) {
	var ended atomic.Bool
	var next func()
	next = func() {
		if ended.Load() {
			return
		}
		r := s.submitQueue.request(Txn{Wait: Relaxed})
		r.delivered = next // the orderer calls it before it is done with r
		_ = s.submitQueue.put(r)
	}
	next()
	return func() { ended.Store(true) }
}

func TestACommitIsAnsweredWhileRequestsKeepComing(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	defer mustClose(t, s)
	shard := newShard(t, s, "messages")
	defer keepIntakeBusy(s)()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for range 3 {
		if _, err := s.Commit(ctx, Txn{Do: []Op{AppendBatch(shard, batchOf(1, "m"))}}); err != nil {
			t.Fatal(err)
		}
	}
}
