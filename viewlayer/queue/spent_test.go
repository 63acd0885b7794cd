package queue

import "testing"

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
