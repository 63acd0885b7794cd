package queue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// busySink never has credit, and counts how often it is asked.
type busySink struct {
	Sink
	asked int
}

func (s *busySink) Reserve(int) int {
	s.asked++
	return 0
}

func TestManyConsumersWithoutCreditAreAskedOncePerWake(t *testing.T) {
	q, busy := &Queue{}, &busySink{}
	consumers := make([]*Consumer, 100)
	for i := range consumers {
		consumers[i] = &Consumer{q: q, sub: Subscription{Sink: busy}}
	}
	for wakes, c := range consumers {
		if q.grantInTurn(consumers); busy.asked != len(consumers)+wakes {
			t.Fatalf("asked %d times after %d wakes", busy.asked, wakes)
		}
		c.Wake()
	}
}

// askedSink counts how often all workers are asked for credit.
type askedSink struct {
	*sink
	asked *atomic.Int64
}

func (s askedSink) Reserve(n int) int {
	s.asked.Add(1)
	return s.sink.Reserve(n)
}

func TestIdleWorkersTakeTurnsWithoutAllBeingAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 400
		s, asked := newStand(t), new(atomic.Int64)
		s.declare("q")
		var sinks []*sink
		for range workers {
			sinks = append(sinks, newSink(0))
			c, err := s.find("q").Consume(t.Context(), Subscription{Holder: s.holder("w"), Sink: askedSink{sinks[len(sinks)-1], asked}})
			s.check(err)
			defer func() { s.check(c.Cancel(t.Context())) }()
		}
		synctest.Wait()
		asked.Store(0)
		for range workers {
			s.publish("q", "job")
			synctest.Wait()
		}
		for i, to := range sinks {
			if len(to.got) != 1 {
				t.Fatalf("worker %d has got %d jobs", i, len(to.got))
			}
		}
		if each := asked.Load() / workers; each > 4*fewConsumers {
			t.Errorf("each job has asked %d workers for credit", each)
		}
	})
}
