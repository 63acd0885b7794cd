package queue

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/delay"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (s *stand) commitOps(ops ...logstore.Op) {
	_, err := s.store.Commit(s.t.Context(), logstore.Txn{Do: ops})
	s.check(err)
}

// delayRecord gives a queue a Kafka record that is due in a minute.
func (s *stand) delayRecord(queue string) {
	inbox, err := publish.CreateInbox(s.t.Context(), s.store)
	s.check(err)
	b := record.NewBuilder()
	b.Append(s.clock.Load(), nil, []byte("a"), []record.RecordHeader{{Key: []byte("x-delay"), Value: []byte("60000")}})
	batch, err := b.Build()
	s.check(err)
	ops, err := publish.Split(batch, s.find(queue).Topic(), 0, inbox, s.clock.Load())
	s.check(err)
	s.commitOps(ops...)
}

func TestADelayedRecordKeepsItsQueueFromBeingEmpty(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.declare("other")
	delays := delay.NewScheduler(delay.Options{Topics: s.topics, Router: s.v.router, Now: s.v.now, After: time.After, Logger: seed.Logger(t.Errorf)})
	s.v.AttachDelayed(delays.CountFor)
	s.delayRecord("q")
	for _, place := range []string{"the inbox", "a bucket"} {
		if _, err := s.v.Delete(t.Context(), "/", "q", "", false, true); !is[*NotEmptyError](err) || !strings.Contains(err.Error(), "1 held back by x-delay") {
			t.Fatalf("delete if empty, with a record in %s: %v", place, err)
		}
		s.check(delays.Release(t.Context()))
	}
	_, err := s.v.Delete(t.Context(), "/", "other", "", false, true)
	s.check(err)
	if said := s.v.AtStake(t.Context(), s.find("q").Topic()); len(said) != 1 || !strings.Contains(said[0], "1 held back by x-delay") {
		t.Errorf("a deletion says %q", said)
	}
}

func TestADeletionLosesNothingThatArrivesAfterItsChecks(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	var afterLook func() // runs once, between the deletion's look and its commit
	looked := func() {
		if f := afterLook; f != nil {
			afterLook = nil
			f()
		}
	}
	hasReader := false
	s.v.AttachReaders(func(topics []*topic.Topic, need topic.Need) error {
		if hasReader {
			need(topics[0], 0, 0, topic.Reader{})
		}
		looked()
		return nil
	})
	delays := delay.NewScheduler(delay.Options{Topics: s.topics, Router: s.v.router, Now: s.v.now, After: time.After, Logger: seed.Logger(t.Errorf)})
	s.v.AttachDelayed(func(ctx context.Context, t *topic.Topic) (int64, error) {
		defer looked()
		return delays.CountFor(ctx, t)
	})
	s.declare("read", "x-ack-policy", "until-read")
	s.publish("read", "a")
	afterLook = func() { hasReader = true }
	_, err := s.v.Delete(t.Context(), "/", "read", "", true, false)
	if s.check(err); !s.v.hasRecords(s.topicNamed("read")) {
		t.Error("the late reader has lost the record")
	}

	for _, name := range []string{"creates the inbox", "finds the inbox"} {
		s.declare(name)
		afterLook = func() { s.delayRecord(name) }
		if _, err := s.v.Delete(t.Context(), "/", name, "", false, true); !is[*NotEmptyError](err) {
			t.Errorf("with a late record that %s, the deletion gives %v", name, err)
		}
	}
}

// openTransaction gives a queue one record in an open transaction of producer 1.
func (s *stand) openTransaction(queue string) logstore.Shard {
	sh := s.find(queue).Topic().Shards[0]
	b := record.NewBuilder()
	b.SetTransactional(true)
	b.SetProducer(1, 0, 0)
	b.Append(s.clock.Load(), nil, []byte("open"), nil)
	batch, err := b.Build()
	s.check(err)
	var txn logstore.Txn
	s.check(partition.Open(s.store, &txn, sh, 1))
	s.commitOps(append(txn.Do, logstore.AppendBatch(sh, batch))...)
	return sh
}

func TestAMoveCountsTheMessagesBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := withGroups(newStand(t))
	s.declare("q")
	s.publish("q", "a")
	s.openTransaction("q")
	s.publishMarked("q", "b", "c")
	q := s.find("q")
	for _, move := range []func(context.Context, Move) (Moved, error){q.MoveToGroup, q.MoveFromGroup} {
		for _, dry := range []bool{true, false} {
			done, err := move(t.Context(), Move{Group: "g", DryRun: dry, Timeout: time.Minute})
			s.check(err)
			if said := strings.Join(done.Warnings, "; "); done.Partitions[0].Waiting != 3 || !strings.Contains(said, "3 in or behind an open") {
				t.Errorf("the move says %+v", done)
			}
		}
	}
}

func TestALengthLimitCountsNoMarkersBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-max-length", 4, "x-overflow", "reject-publish")
	s.openTransaction("q")
	s.publishMarked("q", "a", "b")
	tp := s.find("q").Topic()
	admission, err := s.v.Admit(t.Context(), []*topic.Topic{tp})
	s.check(err)
	defer admission.End(t.Context())
	for i, want := range []bool{true, false} {
		if takes, err := admission.Takes(t.Context(), tp, 1); takes != want || err != nil {
			t.Errorf("message %d is taken: %v (%v)", 4+i, takes, err)
		}
	}
}

func TestAPurgeIsRefusedForMessagesBehindAnOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q")
	s.publish("q", "a")
	sh := s.openTransaction("q")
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
