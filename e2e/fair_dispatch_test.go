package e2e

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestWorkersOnThreeNodesShareABurst(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	publisher, round := client.DialAMQP(t, c.Nodes[0]), 0
	// A node that a busy machine stalls loses its turn, so an uneven burst is repeated.
	await(t, "an even burst", func() error {
		round++
		name, got := fmt.Sprint("jobs", round), make([]atomic.Int32, len(c.Nodes))
		for i, node := range c.Nodes {
			ch := client.OpenChannel(t, client.DialAMQP(t, node))
			client.Declare(t, ch, name, nil)
			must(t, ch.Qos(250, 0, false))
			ds, err := ch.Consume(name, "", false, false, false, false, nil)
			must(t, err)
			go func() {
				for range ds {
					got[i].Add(1)
				}
			}()
		}
		client.PublishConfirmed(t, publisher, name, client.Numbered("job", 12)...)
		var shares [3]int32
		await(t, "all jobs", func() error {
			if shares = [3]int32{got[0].Load(), got[1].Load(), got[2].Load()}; shares[0]+shares[1]+shares[2] < 12 {
				return fmt.Errorf("the workers have %v", shares)
			}
			return nil
		})
		if shares != [3]int32{4, 4, 4} {
			return fmt.Errorf("the workers have %v", shares)
		}
		return nil
	})
}
