package bench

import (
	"slices"
	"testing"
)

func TestLedgerChecksEachQueueOfAnExchange(t *testing.T) {
	t.Parallel()
	fanout, topic := Routing{Exchange: "fanout"}, Routing{Exchange: "topic", Bindings: 5}
	for _, c := range []struct {
		name    string
		routing Routing
		queues  []int   // in which message 7 arrives; it matches binding 2, of queue 2
		want    []int64 // missing, duplicates, unexplained
	}{
		{"in every queue", fanout, []int{0, 1, 2}, []int64{0, 0, 0}},
		{"lost in two", fanout, []int{1}, []int64{2, 0, 0}},
		{"twice in one, lost in another", fanout, []int{0, 1, 1}, []int64{1, 1, 0}},
		{"in its queue", topic, []int{2}, []int64{0, 0, 0}},
		{"twice in its queue", topic, []int{2, 2}, []int64{0, 1, 0}},
		{"in a wrong queue", topic, []int{1}, []int64{1, 0, 1}},
		{"in a wrong queue too", topic, []int{2, 0}, []int64{0, 0, 1}},
	} {
		r := newRound(Load{Producers: 1, Queues: 3, Routing: c.routing})
		r.ledgers[0].confirmed.add(7)
		body := make([]byte, stampBytes)
		stamp{round: r.id, number: 7}.put(body)
		for _, q := range c.queues {
			r.arrivedIn(q, body, false, 0, new(Histogram))
		}
		if got := []int64{r.missing(), r.duplicates.Load(), r.unexplained.Load()}; !slices.Equal(got, c.want) {
			t.Errorf("%s, %s: missing, duplicates and unexplained are %v, want %v", c.routing.Exchange, c.name, got, c.want)
		}
	}
}

func TestRateOfAFanoutCountsEachMessageOnce(t *testing.T) {
	t.Parallel()
	r := Result{Consumers: 1, Copies: 10, Seconds: 2, Confirmed: 100, Delivered: 1005, Duplicates: 5}
	if r.Rate() != 50 || r.perMessage(300) != 3 {
		t.Errorf("the rate is %v, want 50; 300 are %v a message, want 3", r.Rate(), r.perMessage(300))
	}
}
