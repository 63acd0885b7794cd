package queue

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// countUp returns n bodies. In a new queue, each is its own offset.
func countUp(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

func (s *stand) createRetained(name string) {
	_, err := s.topics.Create(s.t.Context(), topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Durable: true})
	s.check(err)
}

func (s *stand) peekAll(queue string) (bodies []string) {
	s.t.Helper()
	s.check(s.find(queue).Peek(s.t.Context(), Position{Partition: AllPartitions}, func(d *Delivery) bool {
		bodies = append(bodies, string(d.Record.Value))
		return true
	}))
	return bodies
}

func (s *stand) expectRedriven(origin string, limit int64, want Redriven) {
	s.t.Helper()
	if got, err := s.find("dead").Redrive(s.t.Context(), origin, limit); got != want || err != nil {
		s.t.Fatalf("redrive: %+v, %v; want %+v", got, err, want)
	}
}

func TestRedriveLeavesInPlaceWhatCannotGoBack(t *testing.T) {
	t.Parallel()
	s := newStand(t)
	s.declare("dead")
	s.publish("dead", "alive")
	for _, name := range []string{"gone", "drop-head", "reject-publish", "free"} {
		args := lettersTo("dead")
		if strings.Contains(name, "-") {
			args = append(args, "x-max-length", 2, "x-overflow", name)
		}
		s.declare(name, args...)
		s.publish(name, name[:1]+"1", name[:1]+"2")
		s.rejectAll(name)
		s.publish(name, "new")
	}
	_, err := s.v.Delete(t.Context(), "/", "gone", "", false, false)
	s.check(err)
	s.expectRedriven("free", 1, Redriven{Moved: 1, NoOrigin: 1, OtherOrigin: 6})
	s.expectRedriven("", never, Redriven{Moved: 3, NoOrigin: 1, OriginGone: 2, OriginFull: 2})
	s.topics, s.v = s.open("n1")
	s.expectAll("dead", "alive", "g1", "g2", "d2", "r2")
	s.expectAll("free", "new", "f1", "f2")
	s.expectAll("drop-head", "new", "d1")
	s.expectAll("reject-publish", "new", "r1")
}

func TestRacingRedrivesMoveEachLetterOnce(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, "a", "b")
	a, bodies := c.nodes["a"], countUp(3*takeMax)
	a.declare("dead")
	a.declare("q", lettersTo("dead")...)
	a.publish("q", bodies...)
	a.rejectAll("q")
	h := a.holder("h")
	a.get("dead", a.holder("keeps the first"))
	a.takeSome("dead", h, 100)
	a.check(h.Close(t.Context(), Nacked))
	var wg sync.WaitGroup
	for _, s := range c.nodes {
		dead := s.find("dead")
		wg.Go(func() {
			if _, err := dead.Redrive(t.Context(), "", never); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got := a.peekAll("q"); !slices.Equal(got, bodies[1:]) {
		t.Errorf("%d of %d letters came back, or in another order", len(got), len(bodies)-1)
	}
	a.expectAll("dead")
}

func TestADropDeepInAQueueLeavesTheOthersAsTheyWere(t *testing.T) {
	t.Parallel()
	s := newStand(t, func(o *Options) { o.Requeue = Tail })
	s.declare("q")
	s.publish("q", "failed", "fresh")
	h, bodies := s.holder("h"), countUp(3*takeMax)
	s.check(h.Requeue(t.Context(), []Lease{s.get("q", h).lease}, Rejected))
	s.publish("q", append(bodies, "poison")...)
	s.check(s.find("q").Drop(t.Context(), Position{Offset: int64(3 + len(bodies))}))
	if fresh, failed := s.get("q", h), s.get("q", h); fresh.redelivered || failed.failed != 1 {
		t.Errorf("got %+v and %+v", fresh, failed)
	}
	if got := s.peekAll("q"); !slices.Equal(got, bodies) {
		t.Errorf("%d of %d messages are left", len(got), len(bodies))
	}
}

// operatedQueue is the model of a queue "q" with the bodies of countUp.
type operatedQueue struct {
	retains bool
	ready   []bool
	out     map[int64]Lease
}

// change checks that a drop or replay succeeds exactly if it is allowed.
func (m *operatedQueue) change(s *stand, offset int64, allowed bool, err error) {
	s.t.Helper()
	if allowed {
		s.check(err)
		m.ready[offset] = !m.ready[offset]
	} else if !errors.As(err, new(*ArgumentError)) {
		s.t.Fatalf("offset %d should be refused: %v", offset, err)
	}
}

func (m *operatedQueue) act(s *stand, action int, offset int64) {
	ctx, at := s.t.Context(), Position{Offset: offset}
	lease, isOut := m.out[offset]
	switch {
	case isOut && action < 4:
		if m.ready[offset] = action < 2; m.ready[offset] {
			s.check(lease.c.h.Requeue(ctx, []Lease{lease}, Nacked))
		} else {
			s.check(lease.c.h.Settle(ctx, []Lease{lease}))
		}
		delete(m.out, offset)
	case action == 4:
		m.change(s, offset, m.ready[offset], s.find("q").Drop(ctx, at))
	case action == 5:
		m.change(s, offset, m.retains && !m.ready[offset] && !isOut, s.find("q").Replay(ctx, at))
	case action == 6 && slices.Contains(m.ready, true):
		g := s.get("q", s.holder("h"))
		if want := slices.Index(m.ready, true); g.offset != int64(want) {
			s.t.Fatalf("got offset %d, want %d", g.offset, want)
		}
		m.ready[g.offset], m.out[g.offset] = false, g.lease
	}
}

func TestRandomDropsAndReplaysKeepTheQueueInOrder(t *testing.T) {
	t.Parallel()
	const messages = 30
	for kind := range 4 {
		retains, shared := kind&1 > 0, kind&2 > 0
		t.Run(fmt.Sprintf("retains=%v,shared=%v", retains, shared), func(t *testing.T) {
			r, nodes := seed.Rand(t), []*stand{newStand(t)}
			if shared {
				c := newCrowd(t, "a", "b")
				nodes = []*stand{c.nodes["a"], c.nodes["b"]}
			}
			if retains {
				nodes[0].createRetained("q")
			} else {
				nodes[0].declare("q")
			}
			nodes[0].publish("q", countUp(messages)...)
			m := operatedQueue{retains, slices.Repeat([]bool{true}, messages), map[int64]Lease{}}
			for range 300 {
				s := nodes[r.IntN(len(nodes))]
				want := slices.DeleteFunc(countUp(messages), func(body string) bool {
					offset, _ := strconv.Atoi(body)
					return !m.ready[offset]
				})
				if got := s.peekAll("q"); !slices.Equal(got, want) || s.ready("q") != int64(len(want)) {
					t.Fatalf("peek shows %v and %d are counted, want %v", got, s.ready("q"), want)
				}
				m.act(s, r.IntN(7), r.Int64N(messages))
			}
		})
	}
}
