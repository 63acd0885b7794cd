package queue

import (
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/publish"
)

func (s *stand) commitOps(ops ...logstore.Op) {
	_, err := s.store.Commit(s.t.Context(), logstore.Txn{Do: ops})
	s.check(err)
}

func TestADelayedRecordKeepsItsQueueFromBeingEmpty(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.declare("other")
	delays := delay.NewScheduler(delay.Options{Topics: s.topics, Router: s.v.router, Now: s.v.now, After: time.After, Logf: t.Errorf})
	s.v.AttachDelayed(delays.CountFor)
	inbox, err := publish.CreateInbox(t.Context(), s.store)
	s.check(err)
	b := record.NewBuilder()
	b.Append(s.clock.Load(), nil, []byte("a"), []record.RecordHeader{{Key: []byte("x-delay"), Value: []byte("60000")}})
	batch, err := b.Build()
	s.check(err)
	ops, err := publish.Split(batch, s.find("q").Topic(), 0, inbox, s.clock.Load())
	s.check(err)
	s.commitOps(ops...)
	for _, place := range []string{"the inbox", "a bucket"} {
		if _, err := s.v.Delete(t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) || !strings.Contains(err.Error(), "1 held back by x-delay") {
			t.Fatalf("delete if empty, with a record in %s: %v", place, err)
		}
		s.check(delays.Release(t.Context()))
	}
	_, err = s.v.Delete(t.Context(), "/", "other", "", false, true)
	s.check(err)
	if said := s.v.AtStake(t.Context(), s.find("q").Topic()); len(said) != 1 || !strings.Contains(said[0], "1 held back by x-delay") {
		t.Errorf("a deletion says %q", said)
	}
}

func TestAPurgeIsRefusedForMessagesBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a")
	sh := s.find("q").Topic().Shards[0]
	b := record.NewBuilder()
	b.SetTransactional(true)
	b.SetProducer(1, 0, 0)
	b.Append(s.clock.Load(), nil, []byte("open"), nil)
	batch, err := b.Build()
	s.check(err)
	var txn logstore.Txn
	s.check(partition.Open(s.store, &txn, sh, 1))
	s.commitOps(append(txn.Do, logstore.AppendBatch(sh, batch))...)
	if n, err := s.v.Purge(t.Context(), "/", "q", ""); n != 1 || err != nil {
		t.Fatalf("with nothing behind the transaction, the purge takes %d (%v)", n, err)
	}
	s.publish("q", "b", "c")
	if _, err := s.v.Purge(t.Context(), "/", "q", ""); !is[*InUseError](err) || !strings.Contains(err.Error(), "2 behind an open Kafka transaction") {
		t.Fatalf("the purge: %v", err)
	}
	s.commitOps(partition.Close(sh, 1))
	if n, err := s.v.Purge(t.Context(), "/", "q", ""); n != 3 || err != nil {
		t.Errorf("after the transaction, the purge takes %d (%v)", n, err)
	}
}

func TestPurgeAndDeleteCountNoMarkersInALongQueue(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	for _, name := range []string{"purged", "deleted"} {
		s.declare(name, "x-ack-policy", "retain")
		for range 12 {
			s.publishMarked(name, strings.Repeat("x", 512<<10))
		}
	}
	if n, err := s.v.Purge(t.Context(), "/", "purged", ""); n != 12 || err != nil {
		t.Errorf("the purge reports %d (%v)", n, err)
	}
	if n, err := s.v.Delete(t.Context(), "/", "deleted", "", false, false); n != 12 || err != nil {
		t.Errorf("the deletion reports %d (%v)", n, err)
	}
}
