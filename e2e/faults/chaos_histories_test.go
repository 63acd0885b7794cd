package faults

import (
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// chaosHistories are faults at which something was wrong once, as they were drawn.
var chaosHistories = []struct{ name, script string }{
	{
		// What a node needed was trimmed between its look at the order's bounds and its reading on: it
		// ended instead of taking a copy.
		"TrimmedWhileItStarts",
		"670ms+6.76s pause leader; 7.43s+2.75s kill other; 11.01s+3.8s isolate leader; 17.64s+4.46s mute n2; 22.89s+2.53s sever n1; 25.33s+4s kill n2; 30.3s+4.42s sever n3",
	},
	{
		// Who waited for the outcome of a transaction, come what may, went on waiting when the node was
		// declared gone, and held up its beginning anew.
		"GoneWhileGroupsWait",
		"1s+2.09s crawl other; 6.81s+3.72s pause leader; 8.46s+4s pause order; 16.34s+3.65s kill n3; 18.08s+4s isolate n3; 22.89s+12.97s pause other; 35.86s+4.14s pause n3",
	},
	{
		// A node that came back was declared gone once more before it was heard for the first time, and
		// ended. Another time its own copy of the order did not catch up for as long as the order was
		// written to and trimmed, and it read from no other.
		"GoneWhileItJoins",
		"1.48s+3.88s sever n1; 4.89s+2.19s isolate leader; 11.29s+6.4s mute order; 17.69s+2.55s isolate order; 23.96s+8.56s isolate n3",
	},
	{
		// A claim outlived its holder. In another run a node found no copy of the order to read.
		"ClaimWithoutAHolder",
		"810ms+3.28s isolate n2; 2.18s+1.6s isolate other; 7.29s+3.93s crawl order; 11.22s+4.4s mute other; 15.62s+6.62s oneway n2; " +
			"22.76s+2.04s kill leader; 24.8s+6.8s isolate order; 35.32s+4.18s pause n3; 39.39s+4s oneway leader",
	},
}

// TestHistoriesThatFailedOnce plays them again.
func TestHistoriesThatFailedOnce(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	for _, h := range chaosHistories {
		t.Run(h.name, func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			s, err := parseScript(h.script)
			must(t, err)
			chaosRun(t, seed.Rand(t), s)
		})
	}
}
