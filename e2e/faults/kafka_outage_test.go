package faults

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// The test asks as librdkafka does, and expects the only answers that it goes on after.
func TestLibrdkafkaIsToldToGoOnInAnOutageAndARestart(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "cluster.gone_after=60s"}})
	must(t, admin.AwaitSettled(c))
	_, err := kadm.NewClient(client.Kafka(t, c.Nodes[0])).CreateTopic(t.Context(), 1, 3, nil, "events")
	must(t, err)
	pipeline := client.ClusterKafka(t, c.Nodes[0], kgo.TransactionalID("pipeline"))
	client.Transact(t, pipeline, "event", "events")
	must(t, pipeline.EndTransaction(t.Context(), kgo.TryCommit))
	must(t, c.AwaitEqual(patience))
	dial := func(b *harness.Broker, software string) kmsg.Requestor {
		return client.Kafka(t, b, kgo.SoftwareNameAndVersion(software, "2.10.0"), kgo.RequestTimeoutOverhead(time.Minute)).SeedBrokers()[0]
	}
	expectOffsets := func(node kmsg.Requestor, want error) {
		t.Helper()
		resp, err := (&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}}).RequestWith(t.Context(), node)
		must(t, err)
		if got := kerr.ErrorForCode(resp.Groups[0].ErrorCode); got != want {
			t.Errorf("OffsetFetch: %v, want %v", got, want)
		}
	}
	listed := func(node kmsg.Requestor, brokers, offline int) error {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("events")}}, AllowAutoTopicCreation: true}
		resp, err := req.RequestWith(t.Context(), node)
		if err == nil && (len(resp.Brokers) != brokers || len(resp.Topics[0].Partitions[0].OfflineReplicas) != offline) {
			return fmt.Errorf("want %d brokers and %d offline replicas: %+v", brokers, offline, resp)
		}
		return err
	}
	for _, b := range c.Nodes {
		expectOffsets(dial(b, "librdkafka"), nil)
	}

	librdkafka, java := dial(c.Nodes[0], "librdkafka"), dial(c.Nodes[0], "apache-kafka-java")
	must(t, c.Nodes[1].Stop())
	await(t, "the stopped node to leave Java's metadata", func() error { return listed(java, 2, 1) })
	must(t, listed(librdkafka, 3, 1))

	must(t, c.Nodes[2].Pause())
	expectOffsets(librdkafka, kerr.CoordinatorLoadInProgress)
	must(t, c.Nodes[2].Resume())
	must(t, c.Nodes[1].Start())
	must(t, admin.AwaitSettled(c))
	expectOffsets(librdkafka, nil)
	must(t, listed(librdkafka, 3, 0))
}
