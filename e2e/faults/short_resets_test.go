package faults

import (
	"context"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestShortResetsCostNoClientAndNoQueue(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"embedded", "external"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			sim.Only(t, seed.Of(t))
			var c *harness.Cluster
			outside := &sim.Host{}
			if kind == "embedded" {
				c = harness.StartCluster(t, harness.ClusterOptions{Apart: true})
			} else {
				url := make(chan string)
				outside.Start(nil, func(ctx context.Context) int {
					url <- startOutsideNATS(t)
					<-ctx.Done()
					return 0
				})
				c = startClusterOn(t, <-url)
			}
			for i, b := range c.Nodes {
				_, err := c.AwaitWhole(patience)
				must(t, err)
				conn := client.DialAMQP(t, b)
				ch := client.OpenChannel(t, conn)
				for sent := range 40 {
					if q, err := ch.QueueDeclare(b.Name, false, false, true, false, nil); err != nil || q.Messages != sent {
						t.Fatalf("%s has %d of %d messages: %v", b.Name, q.Messages, sent, err)
					}
					if sent == 1 {
						for _, other := range []*sim.Host{outside, c.Nodes[(i+1)%3].Host(), c.Nodes[(i+2)%3].Host()} {
							time.AfterFunc(500*time.Millisecond, b.Host().Reset(other))
						}
					}
					client.PublishConfirmed(t, conn, b.Name, "job")
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
	}
}
