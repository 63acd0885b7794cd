package shop

import "testing"

func TestATallyNoticesEveryFault(t *testing.T) {
	t.Parallel()
	var tally Tally
	for _, round := range []int64{0, 2, 1, 2} {
		for i := range Customers {
			tally.note(&tally.counts.ByAMQP, nil, message{customer(i), round}.body())
		}
	}
	tally.note(&tally.counts.ByKafka, []byte("another key"), message{"c0", 3}.body())
	want := Counts{ByAMQP: 4 * Customers, ByKafka: 1, Twice: Customers, OutOfOrder: Customers, Wrong: 1}
	if got := tally.Counts(); got != want || tally.Missing(0, 3) != nil || tally.Missing(0, 4) == nil {
		t.Errorf("got %+v; missing: %v, and %v", got, tally.Missing(0, 3), tally.Missing(0, 4))
	}
}
