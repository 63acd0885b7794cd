package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// produceLarge produces a record of 600 KB to each partition of a topic. It returns the beginnings
// of the values.
func produceLarge(t *testing.T, c *kgo.Client, topic string, partitions int32, round int) (heads []string) {
	var records []*kgo.Record
	for p := range partitions {
		heads = append(heads, fmt.Sprintf("%d/%d", p, round))
		records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte(heads[p] + strings.Repeat(" ", 600_000))})
	}
	produce(t, c, records...)
	return heads
}

func uncompressedClient(t *testing.T, b *harness.Broker) *kgo.Client {
	return kafkaClient(t, b, kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// bodiesSent returns how many bodies the nodes have sent. A node of an earlier release has no such
// metric.
func bodiesSent(c *harness.Cluster) (sum float64) {
	for _, b := range c.Nodes {
		sent, _ := figureOf(b, "polylog_cluster_bodies_sent_total")
		sum += sent
	}
	return sum
}

func TestLargeBatchesTravelBesideTheOrderAndSurviveAKillOfAll(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	const partitions = 4
	c := harness.StartCluster(t, harness.ClusterOptions{})
	createTopic(t, c.Nodes[0], "large", partitions)
	var clients []*kgo.Client
	for _, b := range c.Nodes {
		clients = append(clients, uncompressedClient(t, b))
	}
	produced, round := map[string]bool{}, 0
	await(t, "bodies to be sent", func() error {
		round++
		for _, head := range produceLarge(t, clients[round%len(clients)], "large", partitions, round) {
			produced[head] = true
		}
		// Only a body that travels whole is staged, and these fit the smallest window of the links.
		round++
		before := bodiesSent(c)
		for p := range int32(partitions) {
			head := fmt.Sprintf("%d/%d", p, round)
			value := []byte(head + strings.Repeat(" ", 200_000))
			produce(t, clients[round%len(clients)], &kgo.Record{Topic: "large", Partition: p, Value: value})
			produced[head] = true
		}
		if sent := bodiesSent(c); sent <= 2*partitions || sent < before+partitions {
			return fmt.Errorf("%v were sent, %v of them whole", sent, sent-before)
		}
		return nil
	})
	must(t, c.AwaitEqual(patience))
	for _, b := range c.Nodes {
		must(t, b.Kill())
	}
	staged := 0
	for _, b := range c.Nodes {
		if checkedLog(t, b).Format == 3 {
			staged++
		}
	}
	if staged == 0 {
		t.Error("no log has format 3")
	}
	must(t, errors.Join(c.Start(), awaitSettled(c), c.AwaitEqual(patience)))
	for _, b := range c.Nodes {
		records := fetchAll(t, b, "large")
		for _, r := range records {
			if head := strings.TrimRight(string(r.Value), " "); !produced[head] || head != fmt.Sprintf("%d/%d", r.Partition, r.Offset+1) {
				t.Fatalf("%s has %.20q at offset %d of partition %d", b.Name, head, r.Offset, r.Partition)
			}
		}
		if len(records) != len(produced) {
			t.Errorf("%s has %d of %d records", b.Name, len(records), len(produced))
		}
	}
}
