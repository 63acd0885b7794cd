package faults

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The clients know only the node that is cut off, and use only a partition that it leads.
func TestSickLinksOfANodeSendItsKafkaClientsToTheOthers(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Apart: true})
	seed.Needs(t, "the right to make networks", c.Alone)
	must(t, admin.AwaitSettled(c))
	client.CreateTopic(t, c.Nodes[0], "events", 1)
	must(t, c.AwaitEqual(patience))
	meta, err := kadm.NewClient(client.Kafka(t, c.Nodes[0])).Metadata(t.Context(), "events")
	must(t, err)
	leader := -1
	for _, b := range meta.Brokers {
		for i, node := range c.Nodes {
			if b.NodeID == meta.Topics["events"].Partitions[0].Leader && node.Kafka == fmt.Sprintf("%s:%d", b.Host, b.Port) {
				leader = i
			}
		}
	}
	if leader < 0 {
		t.Fatalf("no node leads the partition: %+v", meta)
	}
	connect := func(opts ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Nodes[leader].Kafka))...)
		must(t, err)
		t.Cleanup(client.Close)
		return client
	}
	producer, consumer := connect(), connect(kgo.ConsumeTopics("events"))
	pass := func(value string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
		defer cancel()
		producer.Produce(ctx, client.Record("events", 0, value), nil)
		for ctx.Err() == nil {
			if got := consumer.PollRecords(ctx, 1).Records(); len(got) > 0 {
				if string(got[0].Value) != value {
					t.Fatalf("got %s, want %s", got[0].Value, value)
				}
				return
			}
		}
		t.Fatalf("the record from %s has not arrived", value)
	}
	pass("before the cut")
	mend, err := c.Net.Isolate(leader)
	must(t, err)
	pass("during the cut")
	must(t, mend())
	must(t, admin.AwaitSettled(c))
	pass("after the cut")
}
