package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// lettersTo returns the arguments of a queue that dead-letters straight to another one.
func lettersTo(queue string, more ...any) []any {
	return append([]any{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", queue}, more...)
}

func (s *stand) rejectAll(queue string) {
	s.t.Helper()
	h := s.holder("rejecting")
	s.check(h.Discard(s.t.Context(), s.holdAll(queue, h)))
	s.check(commitDurable(s.store))
}

func (s *stand) holdAll(queue string, h *Holder) (leases []Lease) {
	s.t.Helper()
	for s.ready(queue) > 0 {
		for _, g := range s.takeSome(queue, h, takeMax) {
			leases = append(leases, g.lease)
		}
	}
	return leases
}

// expectAll takes all messages of a queue, and checks their bodies.
func (s *stand) expectAll(queue string, want ...string) {
	s.t.Helper()
	s.check(commitDurable(s.store))
	var got []string
	h := s.holder("expecting")
	for g, ok := s.tryGet(queue, h); ok; g, ok = s.tryGet(queue, h) {
		got = append(got, g.body)
		s.check(h.Settle(s.t.Context(), []Lease{g.lease}))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("queue %s had %.10q, want %.10q", queue, got, want)
	}
}

func TestDeathsAreCountedAndLoggedPerQueueAndReason(t *testing.T) {
	t.Parallel()
	var lines atomic.Int64
	s := newStand(t, func(o *Options) { o.Logger = seed.Logger(func(string, ...any) { lines.Add(1) }) })
	s.declare("q", lettersTo("dead", "x-max-length", 2)...)
	s.publish("q", "no target")
	s.rejectAll("q")
	s.declare("dead")
	for range 2 {
		s.publish("q", "a", "b", "c")
		s.rejectAll("q")
	}
	want := []DeathCount{{"/", "q", message.Rejected, 4, 1}, {"/", "q", message.MaxLength, 2, 0}}
	if got := s.v.DeathCounts(); !slices.Equal(got, want) || s.ready("dead") != 6 || lines.Load() != 3 {
		t.Errorf("the counts are %v, with %d dead letters and %d log lines", got, s.ready("dead"), lines.Load())
	}
	_, err := s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	if _, err = s.v.Sweep(t.Context()); err != nil || len(s.v.states.all()) > 0 {
		t.Errorf("%d accounts outlive their queues: %v", len(s.v.states.all()), err)
	}
}

func TestLargeDeadLettersTakeSeveralTransactions(t *testing.T) {
	t.Parallel()
	var bodies []string
	for i := range 6 {
		bodies = append(bodies, fmt.Sprint(i, strings.Repeat("x", moveBytes/4)))
	}
	s := newStand(t)
	s.declare("rejected", lettersTo("limited")...)
	s.declare("limited", lettersTo("dead", argDeliveryLimit, 0)...)
	s.declare("dead", lettersTo("last", argMessageTTL, 10)...)
	s.declare("last")
	s.publish("rejected", bodies...)
	s.rejectAll("rejected")
	h := s.holder("h")
	s.holdAll("limited", h)
	s.check(errors.Join(h.Close(t.Context(), ConnectionLost), commitDurable(s.store)))
	s.clock.Add(10)
	s.expectAll("dead")
	s.expectAll("last", bodies...)
	if left := s.indexRecords(); len(left) > 0 {
		t.Errorf("index records are left: %v", left)
	}
}

func TestAtLeastOnceKeepsDeadLettersUntilTheTargetTakesThem(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", lettersTo("dead", "x-dead-letter-strategy", "at-least-once")...)
	s.publish("q", "a", "b", "c", "d", "purged")
	s.rejectAll("q")
	s.topics, s.v = s.open("n1")
	e := s.v.NewExpirer()
	s.expireAfter(e, 0)
	s.declare("dead", "x-max-length", 2, "x-overflow", "reject-publish")
	for i, want := range [][]string{{"a", "b"}, {"c", "d"}} {
		s.expireAfter(e, parkedPause)
		if parked := s.v.Stats().Parked; parked != int64(3-2*i) {
			t.Errorf("%d letters are parked after round %d", parked, i)
		}
		s.expectAll("dead", want...)
	}
	_, err := s.find("q").PurgeAll(t.Context())
	s.check(err)
	s.expireAfter(e, parkedPause)
	s.expectAll("dead")

	parked, _ := s.v.deadLetters.parkedShard(s.find("q").t)
	_, err = s.v.Delete(t.Context(), "/", "q", "", false, false)
	s.check(err)
	if _, err := s.store.Live(parked); !errors.As(err, new(*logstore.UnknownShardError)) {
		t.Errorf("the shard of parked letters outlives its queue: %v", err)
	}
}

func TestDeadLettersFollowTheBindingsOfOtherNodes(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b")
	a, b := c.nodes["a"], c.nodes["b"]
	a.declare("q", "x-dead-letter-exchange", "amq.fanout")
	a.publish("q", "m")
	b.declare("dead")
	b.check(b.v.router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "amq.fanout", Destination: "dead"}))
	a.rejectAll("q")
	b.expectAll("dead", "m")
}

// The hook deletes a target after the first message was routed to it, and before the commit.
func TestATargetThatIsDeletedMeanwhileLosesOnlyItsOwnCopy(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("q", "x-dead-letter-exchange", "amq.topic", argMessageTTL, 10)
	routed := 0
	s.v.router.AttachSubscribers(func(string, []byte) (*topic.Topic, error) {
		if routed++; routed == 2 {
			_, err := s.v.Delete(t.Context(), "/", "goes", "", false, false)
			s.check(err)
		}
		return nil, nil
	})
	for _, age := range []int64{0, 10} { // rejected, then expired
		for _, name := range []string{"stays", "goes"} {
			s.declare(name)
			s.check(s.v.router.Bind(t.Context(), exchange.Binding{Namespace: "/", Source: "amq.topic", Destination: name, Key: "#"}))
		}
		routed = 0
		s.publish("q", "a", "b")
		s.clock.Add(age)
		s.rejectAll("q")
		s.expectAll("stays", "a", "b")
	}
}
