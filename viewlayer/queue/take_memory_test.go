package queue

import (
	"testing"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// scarceMemory is the budget of the test stands. A few takes fill it.
func scarceMemory() *budget.Budget { return budget.New(2 << 20) }

func TestFinderKeepsNoReservation(t *testing.T) {
	s := newStand(t)
	var f finder
	if _, err := f.from(s.v.store, s.v.index, 0, 1); err != nil || f.reader.Memory != nil {
		t.Errorf("error %v, reservation %p", err, f.reader.Memory)
	}
}
