package queue

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
)

func TestAStalledDeadLetterKeepsItsQueueOnAllNodes(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(c *crowd, a, b coldStand){
		"the bucket heals": func(_ *crowd, a, _ coldStand) {
			a.bucket.Set(buckettest.None)
			a.sweepFor(5)
			a.expectAll("dead", largeBody("a"))
		},
		"the node dies": func(c *crowd, _, b coldStand) { b.check(b.v.Reap(b.t.Context(), c.dead(c.kill("a")))) },
		"the queue is deleted": func(_ *crowd, a, b coldStand) {
			_, err := b.v.Delete(b.t.Context(), "/", "q", "", false, false)
			b.check(err)
			a.sweepFor(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, faulty := newCrowd(t), buckettest.NewFaulty(buckettest.NewMemory())
				c.bucket = faulty
				a, b := coldStand{c.start("a"), faulty}, coldStand{c.start("b"), faulty}
				consumer := a.stallReject()
				if _, err := b.v.Delete(t.Context(), "/", "q", "", false, true); !errors.As(err, new(*NotEmptyError)) {
					t.Fatalf("a deletion with if-empty gets %v", err)
				}
				a.check(consumer.Cancel(t.Context()))
				b.check(b.v.Reap(t.Context(), c.dead("another", 0)))
				b.sweepFor(2)
				b.expectStored("q", 1)
				end(c, a, b)
				b.sweepFor(1)
				if _, err := b.topics.Find("/", "q"); err == nil || b.store.Count(stalledPrefix) > 0 {
					t.Errorf("%d keys are left, and looking for the queue gives %v", b.store.Count(stalledPrefix), err)
				}
			})
		})
	}
}

// stallReject returns a consumer of the auto-delete queue "q" that has rejected a cold message.
func (s coldStand) stallReject() *Consumer {
	s.declare("dead")
	_, err := s.v.Declare(s.t.Context(), Declaration{Namespace: "/", Name: "q", Durable: true, AutoDelete: true, Arguments: table(lettersTo("dead")...)})
	s.check(err)
	s.pack("q", "a")
	h, to := s.holder("h"), newSink(0)
	c := s.consume("q", h, to, false)
	lease := s.expectGot(to, largeBody("a"))[0].lease
	s.emptyCache()
	s.bucket.Set(buckettest.Hang)
	s.check(h.Discard(s.t.Context(), []Lease{lease}))
	return c
}
