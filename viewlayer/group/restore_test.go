package group

import (
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
)

func TestARestoreRemovesMembersOnlyIfTheyCanResumeEverywhere(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	events := s.createTopic("events", 2)
	a := s.consumer("a", "events")
	s.settle(a)
	for part, wantMembers := range []int{1, 0} {
		if err := a.commit(a.Epoch, TopicPartition{events.ID, int32(part)}); err != nil {
			t.Fatal(err)
		}
		if err := NoteRestore(t.Context(), s.c.opts.Topics, s.c.opts.Now()); err != nil {
			t.Fatal(err)
		}
		s.restart()
		if d, err := s.c.Describe("/", "g"); err != nil || len(d.Members) != wantMembers {
			t.Fatalf("with %d of 2 offsets, the group is %+v, %v", part+1, d, err)
		}
	}
	wantError[*UnknownMemberError](t, a.commit(a.Epoch, TopicPartition{events.ID, 0}))
	s.settle(s.consumer("a", "events"))
}

// restoreAt restarts the coordinator as if a restore had begun leader epoch 1 at an offset.
func (s *stage) restoreAt(offset int64) {
	s.opts.Restored = epoch.RestorePoint{Time: s.now, Window: time.Hour, Epoch: 1, Offset: func(logstore.Shard) int64 { return offset }}
	s.restart()
}

func (s *stage) appendRecords(sh logstore.Shard, count int) {
	b := record.NewBuilder()
	for range count {
		b.Append(s.now.UnixMilli(), nil, []byte("x"), nil)
	}
	batch, err := b.Build()
	if err == nil {
		_, err = s.store.Commit(s.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(sh, batch)}})
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestACommitAfterARestoreIsAppliedOrRefused(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	events := s.createTopic("events", 1)
	p := TopicPartition{events.ID, 0}
	expect := func(offset int64, want error) {
		t.Helper()
		r := &CommitRequest{Namespace: "/", Group: "g", Generation: -1, Retention: -1}
		r.Bookmarks = []Bookmark{{TopicPartition: p, Offset: offset, LeaderEpoch: -1}}
		refused, err := s.c.Commit(t.Context(), r)
		b, _, _ := s.c.Fetch("/", "g", p)
		if err = errors.Join(append(refused, err)...); !errors.Is(err, want) || (b.Offset == offset) != (want == nil) {
			t.Errorf("a commit of %d gets %v, and leaves %d", offset, err, b.Offset)
		}
		if reported := s.c.opts.Topics.TakeIncidents(); (len(reported) > 0) != (want != nil) {
			t.Errorf("a commit of %d is reported as %+v", offset, reported)
		}
	}
	s.appendRecords(events.Shards[0], 10)
	s.restoreAt(10)
	expect(10, nil)
	expect(11, ErrLostOffset)
	s.appendRecords(events.Shards[0], 30)
	expect(40, nil)
	s.pass(time.Hour)
	expect(50, nil) // as in Kafka
}

func TestOnlyAMemberWithoutAnOffsetResetsToTheRestorePoint(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{SessionTimeout: 2 * time.Hour})
	events := s.createTopic("events", 2)
	both := []TopicPartition{{events.ID, 0}, {events.ID, 1}}
	s.restoreAt(10)
	a := s.consumer("a", "events")
	s.settle(a)
	findNoOffsets := func(client string) {
		if err := s.c.ExpectReset(t.Context(), "/", "g", client, "", both); err != nil {
			t.Fatal(err)
		}
	}
	var history ResetHistory
	expect := func(client string, part int, want bool) {
		t.Helper()
		if offset, found := s.c.ExpectedReset(&history, client, "", both[part]).Latest(events.Shards[part]); found != want || found && offset != 10 {
			t.Errorf("%s resets partition %d to %d: %v", client, part, offset, found)
		}
	}
	expect("a", 0, false)
	findNoOffsets("a")
	findNoOffsets("monitor")
	s.restart()
	expect("a", 0, true)
	expect("monitor", 0, false)

	reset := s.c.ExpectedReset(&history, "a", "", both[0])
	reset.NoteEarliest()
	expect("a", 1, true)
	expect("a", 0, false) // the second half of a query for both watermarks
	expect("a", 0, true)
	reset.NoteFetch()
	expect("a", 0, false)
	expect("a", 0, false)
	reset.NoteEarliest()
	s.pass(time.Microsecond)
	findNoOffsets("a") // after a rebalance
	expect("a", 0, true)

	if err := a.commit(a.Epoch, both[0]); err != nil {
		t.Fatal(err)
	}
	expect("a", 0, false)
	expect("a", 1, true)
	s.pass(resetWindow)
	expect("a", 1, false)
	s.pass(time.Hour)
	findNoOffsets("a")
	expect("a", 1, false)
	if _, err := s.c.Sweep(); err != nil {
		t.Fatal(err)
	}
	s.store.Scan(resetPrefix, func(key string, _ []byte) bool {
		t.Errorf("the key %q is left", key)
		return true
	})
}

func TestANewShareGroupBeginsAtARecentRestorePoint(t *testing.T) {
	t.Parallel()
	s := newStage(t, Options{})
	events := s.createTopic("events", 1)
	s.appendRecords(events.Shards[0], 5)
	s.restoreAt(2)
	for _, want := range []int64{2, 5} {
		if starts, err := s.c.ShareBeginning(t.Context(), "g", events); err != nil || starts[0] != want {
			t.Errorf("the group begins at %v (%v), want %d", starts, err, want)
		}
		s.pass(time.Hour)
	}
}
