package faults

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestLargeBatchesTravelBesideTheOrderAndSurviveAKillOfAll(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	const partitions = 4
	c := harness.StartCluster(t, harness.ClusterOptions{})
	client.CreateTopic(t, c.Nodes[0], "large", partitions)
	var clients []*kgo.Client
	for _, b := range c.Nodes {
		clients = append(clients, client.UncompressedKafka(t, b))
	}
	produced, round := map[string]bool{}, 0
	await(t, "bodies to be sent", func() error {
		round++
		for _, head := range client.ProduceLarge(t, clients[round%len(clients)], "large", partitions, round) {
			produced[head] = true
		}
		// Only a body that travels whole is staged, and these fit the smallest window of the links.
		round++
		before := admin.BodiesSent(c)
		for p := range int32(partitions) {
			head := fmt.Sprintf("%d/%d", p, round)
			value := []byte(head + strings.Repeat(" ", 200_000))
			client.Produce(t, clients[round%len(clients)], &kgo.Record{Topic: "large", Partition: p, Value: value})
			produced[head] = true
		}
		if sent := admin.BodiesSent(c); sent <= 2*partitions || sent < before+partitions {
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
		if admin.CheckedLog(t, b).Format == 3 {
			staged++
		}
	}
	if staged == 0 {
		t.Error("no log has format 3")
	}
	must(t, errors.Join(c.Start(), admin.AwaitSettled(c), c.AwaitEqual(patience)))
	for _, b := range c.Nodes {
		records := client.FetchAll(t, b, "large")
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
