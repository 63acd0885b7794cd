package faults

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestFailoverTimes prints the table of docs/operate/cluster.md. It needs an idle machine.
func TestFailoverTimes(t *testing.T) {
	seed.Soak(t)
	const rounds = 5
	w := &chaosWorld{workload: workload{t: t}, c: harness.StartCluster(t, harness.ClusterOptions{})}
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, w.c.Nodes[0])), "orders", nil)
	table := fmt.Sprintf("| failure | median of %d | longest |\n| --- | --- | --- |\n", rounds)
	for _, row := range []struct {
		what, kind string
		after      int // how many places after the order's leader the node stands
	}{
		{"the order's leader is stopped with SIGTERM", "stop", 0},
		{"the order's leader is killed", "kill", 0},
		{"the order's leader hangs", "pause", 0},
		{"another node is killed", "kill", 1},
	} {
		var waits []time.Duration
		for range rounds {
			if !w.heal() {
				return
			}
			waits = append(waits, w.longestWait(row.kind, (rolesOf(t, w.c).order+row.after)%len(w.c.Nodes)))
		}
		slices.Sort(waits)
		table += fmt.Sprintf("| %s | %.2f s | %.2f s |\n", row.what, waits[rounds/2].Seconds(), waits[rounds-1].Seconds())
	}
	w.heal()
	t.Log("\n" + table)
}

// longestWait returns how long a fault of one node leaves a publisher on another without a confirm.
func (w *chaosWorld) longestWait(kind string, node int) (longest time.Duration) {
	var end func() error
	gaps := gapsAfter(w.t, w.c, node, func() {
		var err error
		end, err = faultKinds[kind].begin(w, node)
		must(w.t, err)
	})
	must(w.t, end())
	for _, g := range gaps {
		must(w.t, g.err)
		longest = max(longest, g.longest)
	}
	return longest
}
