package cluster

import (
	"testing"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

func TestNumbersOfTheOrderAscend(t *testing.T) {
	t.Parallel()
	for _, base := range []uint64{0, baseFor(1), baseFor(4096), baseFor(1 << 40)} {
		n := numbering{base}
		last := uint64(0)
		for sequence := uint64(1); sequence < 4; sequence++ {
			for _, place := range []int{0, 1, roster.ProposalsMax} {
				x := n.number(sequence, place)
				if s, p := n.split(x); s != sequence || p != place || x <= last {
					t.Fatalf("base %d: %d.%d is %d and comes back as %d.%d", base, sequence, place, x, s, p)
				}
				last = x
			}
		}
		if s, _ := n.split(base); base > 0 && s != 0 {
			t.Errorf("the base itself is in sequence %d", s)
		}
	}
	for _, last := range []uint64{1, 4095, 4096, 4097, 1 << 50} {
		if b := baseFor(last); b <= last || b%4096 != 0 {
			t.Errorf("the base above %d is %d", last, b)
		}
	}
}
