package queue

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// produce appends messages to one partition, each a millisecond after the one before.
func (s *stand) produce(queue string, part int, bodies ...string) {
	s.t.Helper()
	t, err := s.topics.Find("/", queue)
	s.check(err)
	b := record.NewBuilder()
	for _, body := range bodies {
		b.Append(s.clock.Add(1), nil, []byte(body), nil)
	}
	batch, err := b.Build()
	s.check(err)
	_, err = s.store.Commit(s.t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(t.Shards[part], batch)}})
	s.check(err)
}

// drained takes and settles all that a queue hands out, and returns the bodies in sorted order.
func (s *stand) drained(queue string) (bodies []string) {
	s.t.Helper()
	h := s.holder("drain")
	for g, ok := s.tryGet(queue, h); ok; g, ok = s.tryGet(queue, h) {
		s.check(h.Settle(s.t.Context(), []Lease{g.lease}))
		bodies = append(bodies, g.body)
	}
	slices.Sort(bodies)
	return bodies
}

func (s *stand) expectDrained(queue string, want ...string) {
	s.t.Helper()
	if got := s.drained(queue); !slices.Equal(got, want) {
		s.t.Fatalf("queue %s hands out %q, want %q", queue, got, want)
	}
}

func TestDeclaringPartitions(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	declare := func(name string, args ...any) error {
		_, err := s.v.Declare(t.Context(), Declaration{Namespace: "/", Name: name, Durable: true, Arguments: table(args...)})
		return err
	}
	for _, args := range [][]any{
		{argPartitions, 0}, {argPartitions, topic.PartitionsMax + 1}, {argPartitions, "3"},
		{argPartitions, 2, "x-max-priority", 3}, {argPartitions, 2, argType, "stream"},
	} {
		if e, ok := errors.AsType[*ArgumentError](declare("bad", args...)); !ok || e.Argument != argPartitions {
			t.Errorf("%v: %v", args, e)
		}
	}
	s.declare("quorum", argPartitions, 3, argType, "quorum")
	s.declare("q", argPartitions, 3)
	for _, name := range []string{"quorum", "q"} {
		s.check(s.topics.Grow(t.Context(), s.find(name).Topic(), 5))
	}
	s.check(errors.Join(declare("q", argPartitions, 3), declare("q", argPartitions, 5)))
	if _, differs := errors.AsType[*InequivalentError](declare("q", argPartitions, 4)); !differs {
		t.Error("a number that was neither declared nor is present was accepted")
	}
	if n := len(s.find("q").Topic().Shards); n != 5 {
		t.Errorf("%d partitions", n)
	}
}

func TestAQuorumQueueTradesItsPrioritiesForPartitions(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q", argType, "quorum")
	a.setPolicy("partitions", 2)
	a.publish("q", "held", "waiting")
	h := b.holder("b")
	b.body("q", h, "held")
	stale := b.find("q").Topic()
	if len(stale.Shards) != 1 {
		t.Fatal("a policy has taken the priorities away")
	}
	a.check(a.topics.Grow(t.Context(), a.find("q").Topic(), 3))
	a.declare("q", argType, "quorum")
	a.produce("q", 2, "new")
	c.passed(b)
	for priority := range 9 { // by a publisher that has not noticed the growth
		b.check(b.publishWithPriority(stale, priority, "late"))
	}
	if now := stale.Grown(); len(now.Shards) != 3 || now.Priorities != nil {
		t.Errorf("the queue has %d partitions and the priorities %v", len(now.Shards), now.Priorities)
	}
	b.check(h.Close(t.Context(), ChannelClosed))
	b.expectDrained("q", slices.Concat([]string{"held"}, slices.Repeat([]string{"late"}, 9), []string{"new", "waiting"})...)
}

func TestAMessageOfANewPartitionIsRequeuedAcrossNodes(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "n1", "n2")
	a, b := c.nodes["n1"], c.nodes["n2"]
	a.declare("q")
	a.publish("q", "old")
	holder := b.holder("b")
	b.body("q", holder, "old") // the queue is in b's memory with one partition
	a.check(a.topics.Grow(t.Context(), a.find("q").Topic(), 3))
	a.produce("q", 2, "new")
	h := a.holder("a")
	a.body("q", h, "new")
	a.check(h.Close(t.Context(), ChannelClosed))
	b.body("q", holder, "new")
}

func TestALengthLimitDropsTheOldestOfAllPartitions(t *testing.T) {
	t.Parallel()
	for _, limit := range [][]any{{"x-max-length", 3}, {"x-max-length-bytes", 3}} {
		s := newStand(t)
		s.declare("q", append(limit, argPartitions, 3)...)
		for i, part := range []int{2, 1, 2, 1, 0, 0, 1} {
			s.produce("q", part, fmt.Sprint(i))
		}
		s.expectDrained("q", "4", "5", "6")
	}
}

func TestGetServesAllPartitions(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", argPartitions, 2)
	s.produce("q", 1, "rare")
	h := s.holder("h")
	for range 3 {
		s.produce("q", 0, "frequent")
		if s.get("q", h).body == "rare" {
			return
		}
	}
	t.Error("a busy partition starves the other")
}
