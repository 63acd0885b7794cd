package queue

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offer publishes messages in one transaction through the gate, and returns how many were refused.
func (s *stand) offer(queue string, bodies ...string) int {
	g, to := publish.Gathering{Gate: s.v}, []*topic.Topic{s.find(queue).Topic()}
	for _, body := range bodies {
		s.check(g.Add(to, &message.Published{Body: []byte(body)}, s.clock.Load()))
	}
	s.check(g.Commit(s.t.Context(), s.store, logstore.Txn{}))
	return len(g.Refused())
}

func TestTheGaugeIsExactOverManyPieces(t *testing.T) {
	t.Parallel()
	s, r := newStand(t), seed.Rand(t)
	s.declare("q", "x-max-length-bytes", 1<<30, "x-overflow", "reject-publish")
	h, a := s.holder("h"), s.v.accountOf(s.find("q").t)
	var want length
	for step := range 30 {
		bodies := make([]string, r.IntN(400))
		for i := range bodies {
			bodies[i] = strings.Repeat("x", r.IntN(50))
			want = want.plus(length{1, int64(len(bodies[i]))})
		}
		s.offer("q", bodies...)
		var back []Lease
		for _, g := range s.takeSome("q", h, 1+r.IntN(300)) {
			if r.IntN(20) == 0 {
				back = append(back, g.lease)
			} else {
				want = want.minus(length{1, int64(len(g.body))})
			}
		}
		s.check(h.Requeue(t.Context(), back, Nacked))
		if got, err := s.v.measure(a, s.v.limitOf(a).most, atMost); err != nil || want.exceeds(got) {
			t.Fatalf("step %d: at most %v, but there are %v: %v", step, got, want, err)
		}
		if got, err := s.v.measure(a, s.v.limitOf(a).most, exactly); err != nil || got != want {
			t.Fatalf("step %d: measured %v, want %v: %v", step, got, want, err)
		}
	}
	if pieces := int64(len(a.gauge.shards[a.t.Shards[0]].pieces)); pieces > 2+want.messages/pieceMax.messages {
		t.Errorf("%d pieces for %d messages", pieces, want.messages)
	}
}

func TestNodesThatTrimAtOnceDropEachMessageOnce(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b", "c")
	a := c.nodes["a"]
	a.declare("dead")
	a.declare("q", lettersTo("dead", "x-max-length", 5)...)
	var wg sync.WaitGroup
	for name, s := range c.nodes {
		wg.Go(func() {
			for i := range 40 {
				s.offer("q", fmt.Sprint(name, i))
			}
		})
	}
	wg.Wait()
	for _, s := range c.nodes {
		seed.Await(t, "the trims to end", func() bool { return s.v.accountOf(s.find("q").t).trimsDue.Load() == 0 })
	}
	c.passed(a)
	var bodies []string
	for _, queue := range slices.Concat(slices.Repeat([]string{"dead"}, 115), slices.Repeat([]string{"q"}, 5)) {
		bodies = append(bodies, a.get(queue, a.holder("h")).body)
	}
	slices.Sort(bodies)
	if n, left := len(slices.Compact(bodies)), a.ready("dead")+a.ready("q"); n != 120 || left > 0 {
		t.Errorf("%d different messages and %d more, want 120 and none", n, left)
	}
}

func TestRejectPublishCountsWhatOtherNodesDid(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b")
	a, b := c.nodes["a"], c.nodes["b"]
	a.declare("q", "x-max-length", 2, "x-overflow", "reject-publish")
	refused := []int{a.offer("q", "1"), b.offer("q", "2", "3"), a.offer("q", "4")}
	a.get("q", a.holder("h"))
	if refused = append(refused, b.offer("q", "5")); !slices.Equal(refused, []int{0, 1, 1, 0}) {
		t.Errorf("%v were refused", refused)
	}
}
