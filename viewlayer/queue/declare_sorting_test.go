package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// produceWith appends Kafka records whose bodies are the values of their only header.
func (s *stand) produceWith(sh logstore.Shard, header string, values ...string) {
	b := record.NewBuilder()
	for _, value := range values {
		b.Append(s.clock.Load()-5000, nil, []byte(value), []record.RecordHeader{{Key: []byte(header), Value: []byte(value)}})
	}
	batch, err := b.Build()
	s.check(err)
	s.commitOps(logstore.AppendBatch(sh, batch))
}

// produceRanked makes an implicit topic with two partitions, and returns its
// bodies in the order of their priorities.
func (s *stand) produceRanked(name string) (*topic.Topic, []string) {
	tp := s.createAs(topic.ImplicitKafka, name, 2)
	var values []string
	for i := range takeMax + 100 {
		values = append(values, fmt.Sprint(i%10))
	}
	s.produceWith(tp.Shards[0], "x-priority", values...)
	s.produceWith(tp.Shards[1], "x-priority", "9", "0")
	values = append(values, "9", "0")
	slices.Sort(values)
	slices.Reverse(values)
	return tp, values
}

func TestAnAdoptionSortsRecordsByPriority(t *testing.T) {
	t.Parallel()
	for _, args := range [][]any{{"x-max-priority", 9}, {argType, "quorum"}} {
		s := newStand(t)
		_, want := s.produceRanked("q")
		s.declare("q", args...)
		s.expectAll("q", want...)
		s.expectStored("q", 0)
	}
}

func TestASortingGoesOnAfterItsProcessHasDied(t *testing.T) {
	t.Parallel()
	for _, wasSorted := range []bool{false, true} {
		s, ctx := newStand(t), context.Background()
		tp, want := s.produceRanked("q")
		_, err := s.v.adopt(ctx, tp, Declaration{Namespace: "/", Name: "q", Durable: true, Arguments: table("x-max-priority", 9)})
		s.check(err)
		if q := s.find("q"); wasSorted {
			s.check(q.sortAll(ctx, q.pause()))
		}
		s.topics, s.v = s.open("n1")
		s.expectAll("q")
		if _, err := s.v.Purge(ctx, "/", "q", ""); !errors.As(err, new(*MoveError)) {
			t.Errorf("a purge during the sorting: %v", err)
		}
		_, err = s.v.NewMoveKeeper().Round(ctx)
		s.check(err)
		s.expectAll("q", want...)
	}
}

func TestAnAdoptionHoldsDelayedRecordsBack(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	tp := s.createAs(topic.ImplicitKafka, "q", 1)
	s.produceWith(tp.Shards[0], "x-delay", "none", "60000", "-5")
	s.declare("q")
	s.expectOffsets("q", 0, 2)
	s.expectAll("q", "none", "-5")
	inbox, _ := publish.FindInbox(s.store)
	items, err := new(finder).from(s.store, inbox, 0, 2)
	if err != nil || len(items) != 1 || items[0].ts != s.clock.Load()+60_000 {
		t.Errorf("the inbox has %+v, %v", items, err)
	}
}

func (s *stand) expectUnsorted() {
	s.t.Helper()
	if !slices.ContainsFunc(s.topics.TakeIncidents(), func(i topic.Incident) bool { return i.Kind == topic.IncidentUnsorted }) {
		s.t.Error("the operator is not told")
	}
}

func TestAFullDiskEndsTheSortingAndResumesTheQueue(t *testing.T) {
	t.Parallel()
	const segment = 64 << 10
	mem, ctx := vfs.NewMem(), context.Background()
	s := newStandOn(t, logstore.Options{FS: mem, SegmentBytes: segment, CheckpointBytes: segment})
	tp := s.createAs(topic.ImplicitKafka, "q", 1)
	s.produceWith(tp.Shards[0], "x-priority", append([]string{"1"}, slices.Repeat([]string{"2"}, 1000)...)...)
	_, err := s.v.adopt(ctx, tp, Declaration{Namespace: "/", Name: "q", Durable: true, Arguments: table("x-max-priority", 2)})
	s.check(err)
	filler, b := s.createAs(topic.Explicit, "filler", 1), record.NewBuilder()
	b.Append(1, nil, make([]byte, 1000), nil)
	mem.SetCapacity(16 * segment)
	for batch, _ := b.Build(); !errors.As(err, new(*logstore.DiskFullError)); {
		s.check(err)
		_, err = s.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(filler.Shards[0], batch)}})
	}
	_, err = s.v.NewMoveKeeper().Round(ctx)
	s.check(err)
	s.expectUnsorted()
	if first := s.get("q", s.holder("h")); first.body != "1" {
		t.Errorf("the first message is %s", first.body)
	}
}

func TestAnAdoptionCopiesNothingThatWasRead(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(*stand, *topic.Topic){
		"by a group":      func(s *stand, _ *topic.Topic) { s.readerAt(2) },
		"without a group": func(s *stand, tp *topic.Topic) { s.topics.NoteFetch(context.Background(), tp) },
		"by AMQP":         func(s *stand, _ *topic.Topic) { s.settleNext("q") },
	} {
		s := newStand(t)
		tp := s.createAs(topic.ImplicitKafka, "q", 1)
		s.produceWith(tp.Shards[0], "x-priority", "1", "1", "2")
		read(s, tp)
		s.declare("q", "x-max-priority", 2)
		if first := s.get("q", s.holder("h")); first.body != "1" {
			t.Errorf("%s: message %s has overtaken the others", name, first.body)
		}
		s.expectUnsorted()
		if key, _, _ := s.store.Seek("fetched/"); strings.HasPrefix(key, "fetched/") {
			t.Errorf("%s: the key %q outlives the adoption", name, key)
		}
	}
}

// adoptOnly leaves a queue as its adoption does, before the sorting.
func (s *stand) adoptOnly(tp *topic.Topic) *topic.Topic {
	d := Declaration{Namespace: "/", Name: tp.Name, Durable: true, Arguments: table("x-max-priority", 2)}
	adopted, err := s.v.adopt(context.Background(), tp, d)
	s.check(err)
	return adopted
}

func TestRecordsThatComeBeforeTheSortingDoNotOvertakeAdoptedOnes(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	tp := s.createAs(topic.ImplicitKafka, "q", 1)
	s.produceWith(tp.Shards[0], "x-priority", "1", "2", "3") // all from 2 on count as 2
	tp = s.adoptOnly(tp)
	s.produceWith(tp.PriorityShard(2), "x-priority", "4", "5")
	if !s.v.IsSorting(tp) {
		t.Error("a Kafka consumer may read records that are about to move")
	}
	s.declare("q", "x-max-priority", 2)
	if s.v.IsSorting(tp) {
		t.Error("Kafka consumers still wait")
	}
	s.expectAll("q", "2", "3", "4", "5", "1")
	s.expectStored("q", 0)
}

func TestASubscriberThatComesBeforeTheSortingPreventsIt(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	tp := s.createAs(topic.ImplicitKafka, "q", 1)
	s.produceWith(tp.Shards[0], "x-priority", "1", "2")
	s.adoptOnly(tp)
	s.v.AttachSubscribers(func(*topic.Topic) bool { return true })
	s.declare("q", "x-max-priority", 2)
	s.expectUnsorted()
	s.expectAll("q", "1", "2")
}

func TestAnAdoptionTellsOfTheRecordsThatItHasNotSeen(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		header, first string
		args          []any
	}{
		{"x-delay", "0", nil},
		{"x-delay", "60000", nil},
		{"x-priority", "0", []any{"x-max-priority", 2}},
	} {
		s := newStand(t)
		tp := s.createAs(topic.ImplicitKafka, "q", 1)
		s.produceWith(tp.Shards[0], c.header, append([]string{c.first}, slices.Repeat([]string{"0"}, int(expirySearch.messages))...)...)
		s.declare("q", c.args...)
		if len(s.topics.TakeIncidents()) == 0 {
			t.Errorf("%+v: the operator is not told", c)
		}
		if first := s.get("q", s.holder("h")); first.body != c.first {
			t.Errorf("%+v: the first message is %s", c, first.body)
		}
	}
}

func TestAnAdoptionTellsOfAnOpenTransaction(t *testing.T) {
	t.Parallel()
	for _, delay := range []string{"0", "60000"} { // of the record before the transaction
		s := newStand(t)
		s.produceWith(s.createAs(topic.ImplicitKafka, "q", 1).Shards[0], "x-delay", delay)
		s.openTransaction("q")
		s.declare("q")
		s.expectUnsorted()
	}
}
