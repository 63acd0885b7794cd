package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
)

func TestAnExclusiveQueueWorksWithoutSyncs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newStand(t)
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: "replies", Exclusive: true, Owner: "caller"})
		s.check(err)
		tp, err := s.topics.Find("/", "replies")
		s.check(err)
		q, err := s.v.queue(tp)
		s.check(err)
		b := record.NewBuilder()
		b.Append(0, nil, []byte("x"), nil)
		batch, err := b.Build()
		s.check(err)
		s.check(commitDurable(s.store))
		synced, h := s.store.DurableSeq(), s.holder("caller")
		for range 3 {
			_, err := s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(tp.Shards[0], batch)}, Wait: logstore.Relaxed})
			s.check(err)
			synctest.Wait()
			var lease Lease
			if left, ok, err := q.Get(t.Context(), h, false, func(d *Delivery) { lease = d.Lease }); !ok || left != 0 {
				t.Fatalf("got a message: %v, and %d are left: %v", ok, left, err)
			}
			s.check(h.Settle(t.Context(), []Lease{lease}))
			time.Sleep(100 * time.Millisecond)
		}
		if live, _ := s.store.Live(tp.Shards[0]); live != 0 || s.store.DurableSeq() != synced {
			t.Errorf("%d messages are left, and %d transactions were synced", live, s.store.DurableSeq()-synced)
		}
	})
}
