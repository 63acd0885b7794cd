package waits

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestWorkersGetTheirShareOnEveryNode(t *testing.T) {
	t.Parallel()
	sim.Only(t, seed.Of(t))
	sim.Overtake()()
	c, s := harness.StartCluster(t, harness.ClusterOptions{Nodes: 3, Apart: true, Idle: true}), stand{T: t}
	s.must(c.Start())
	_, err := c.AwaitWhole(time.Minute)
	s.must(err)
	one, three := finishJobs(t, "together", c.Nodes[:1])[0], finishJobs(t, "spread", c.Nodes)
	t.Logf("the workers finish %d jobs on one node, and %v on three", one, three)
	// If a node takes in the middle of a round, three nodes finish 70 %, and unevenly.
	if 100*(three[0]+three[1]+three[2]) < 75*one || 4*slices.Min(three) < 3*slices.Max(three) {
		t.Error("that is too few, or too uneven")
	}
}

// finishJobs has twelve workers with a prefetch of 1 work on a backlog, and counts their jobs by
// node. A job takes five syncs, and too long for messages to be claimed ahead.
func finishJobs(t *testing.T, queue string, nodes []*harness.Broker) []int {
	const syncTime = 2 * unit
	(&stand{T: t, node: nodes[0], name: queue}).queue(1000)
	var workers sync.WaitGroup
	var mu sync.Mutex
	done, begin := make([]int, len(nodes)), time.Now().Add(50*syncTime)
	end := begin.Add(200 * syncTime)
	for i := range 12 {
		s := &stand{T: t, node: nodes[i%len(nodes)]}
		ch := s.channel()
		s.must(ch.Qos(1, 0, false))
		jobs := s.consume(ch, queue, false)
		workers.Go(func() {
			for job := range jobs {
				time.Sleep(5 * syncTime)
				if time.Now().After(end) || job.Ack(false) != nil {
					return
				}
				mu.Lock()
				if time.Now().After(begin) {
					done[i%len(nodes)]++
				}
				mu.Unlock()
			}
		})
	}
	sim.SetCosts(sim.Costs{Sync: syncTime, Packet: 100 * time.Microsecond})
	defer sim.SetCosts(sim.Costs{})
	workers.Wait()
	return done
}
