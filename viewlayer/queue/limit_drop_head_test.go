package queue

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// provisional claim publishes messages in one transaction through the gate, and returns how many were refused.
func (s *stand) offer(queue string, bodies ...string) int {
	g, to := publish.WriteBatch{Gate: s.v}, []*topic.Topic{s.find(queue).Topic()}
	for _, body := range bodies {
		s.check(g.Add(to, &message.Published{Body: []byte(body)}, s.clock.Load()))
	}
	s.check(g.Commit(s.t.Context(), s.store, logstore.Txn{}))
	return len(maps.Collect(g.Refusals()))
}

func TestTheGaugeIsExactOverManyPieces(t *testing.T) {
	t.Parallel()
	s, r := newStand(t), seed.Rand(t)
	s.declare("q", "x-max-length-bytes", 1<<30, "x-overflow", "reject-publish")
	h, a := s.holder("h"), s.v.states.of(s.find("q").t)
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
		seed.Await(t, "the trims to end", func() bool { return s.v.states.of(s.find("q").t).trimsDue.Load() == 0 })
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

// The leaving consumer's key is still there during the last trim, but no message waits for it.
func TestATemporaryQueueDeadLettersItsExcessBeforeItGoes(t *testing.T) {
	t.Parallel()
	for _, d := range []Declaration{{AutoDelete: true}, {Exclusive: true, Owner: "owner"}} {
		c := newCrowd(t, "a")
		a := c.nodes["a"]
		a.declare("dead")
		d.Namespace, d.Name, d.Arguments = "/", "q", table(lettersTo("dead", "x-max-length", 1)...)
		_, err := a.v.Declare(t.Context(), d)
		a.check(err)
		q, err := a.v.Find("/", "q", d.Owner)
		a.check(err)
		consumer, err := q.Consume(t.Context(), Subscription{Holder: a.holder("h"), Sink: newSink(0)})
		a.check(err)
		a.v.OwnerLeaving("owner")
		_, err = consumer.stop(t.Context())
		a.check(err)
		a.publish("q", "1", "2")
		a.check(consumer.leave(t.Context()))
		a.check(a.v.OwnerGone(t.Context(), "owner"))
		c.passed(a)
		if n := a.ready("dead"); n != 1 || a.v.exists(q.t) {
			t.Errorf("auto-delete %v: %d dead letters, and the queue exists: %v", d.AutoDelete, n, a.v.exists(q.t))
		}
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

// A quorum queue drops from its lowest priority, also if that gets its partition after the trim has
// listed the partitions. The clock is read after that, so it publishes the late message.
func TestATrimDropsNothingForAPriorityThatItHasNotListed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		early      []int // the priorities that the trim knows; the queue holds two messages
		late       int
		left, dead []string
	}{
		{"one partition", []int{9, 9, 9}, 1, []string{"b", "c"}, []string{"a", "late"}},
		{"below all", []int{5, 9, 9}, 1, []string{"b", "c"}, []string{"a", "late"}},
		{"in between", []int{1, 9, 9}, 5, []string{"b", "c"}, []string{"a", "late"}},
		{"above all", []int{1, 5, 5}, 9, []string{"late", "c"}, []string{"a", "b"}},
	} {
		for limit, most := range map[string]int{"x-max-length": 2, "x-max-length-bytes": 8} {
			t.Run(c.name+"/"+limit, func(t *testing.T) {
				s, interrupt := newStand(t), func() {}
				s.topics, s.v = s.open("n2", func(o *Options) {
					o.Go = func(func()) {} // only the test trims
					o.Now = func() time.Time {
						f := interrupt
						interrupt = func() {}
						f()
						return s.now()
					}
				})
				s.declare("dead")
				s.declare("q", lettersTo("dead", "x-queue-type", "quorum", limit, most)...)
				to, h, padded := s.find("q").t, s.holder("h"), func(body string) string { return fmt.Sprintf("%4s", body) }
				for i, priority := range c.early {
					s.check(s.publishWithPriority(to, priority, padded("abc"[i:i+1])))
				}
				q, err := s.find("q").lock(t.Context())
				s.check(err)
				interrupt = func() { s.check(s.publishWithPriority(to, c.late, "late")) }
				err = q.trim(t.Context())
				q.taking.unlock()
				s.check(err)
				for _, body := range c.left {
					s.body("q", h, padded(body))
				}
				s.check(s.v.awaitReadable(t.Context()))
				for _, body := range c.dead {
					s.body("dead", h, padded(body))
				}
			})
		}
	}
}

// The partitions of an adopted topic all have the default priority.
func TestALengthLimitCountsAllPartitionsOfOnePriority(t *testing.T) {
	t.Parallel()
	for _, kind := range [][]any{{"x-max-priority", 1}, {"x-queue-type", "quorum"}} {
		s := newStand(t)
		to := s.createAs(topic.ImplicitKafka, "q", 3)
		for _, sh := range to.Shards {
			b := record.NewBuilder()
			b.Append(s.clock.Load(), nil, []byte("m"), nil)
			batch, err := b.Build()
			s.check(err)
			_, err = s.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(sh, batch)}})
			s.check(err)
		}
		s.declare("q", append(kind, "x-max-length", 2)...)
		s.expectAll("q", "m", "m")
	}
}
