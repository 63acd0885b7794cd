package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

func TestRunningClientsSurviveTheRestoreOfANode(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	restoreUnderClients(t, nil, harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}}))
}

func TestRunningClientsSurviveTheRestoreOfACluster(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	restoreUnderClients(t, nil, harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}}).Nodes...)
}

func TestRunningClientsSurviveThePromotionOfAStandby(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	env := []string{"POLYLOG_TIER_URL=" + t.TempDir(), "POLYLOG_TIER_SNAPSHOT_INTERVAL=1s"}
	restoreUnderClients(t, admin.StartStandby(t, env), harness.StartCluster(t, harness.ClusterOptions{Env: env}).Nodes...)
}

// restoreUnderClients restores the standby, or a backup if it is nil, on the node with the highest
// id, which then joins first.
func restoreUnderClients(t *testing.T, standby *admin.Standby, nodes ...*harness.Broker) {
	b, o := nodes[0], admin.NewOperator(t, nodes...)
	client.CreateTopic(t, b, "events", 1)
	client.CreateTopic(t, b, "payments", 1)
	producer := client.Kafka(t, b, kgo.StopProducerOnDataLossDetected())
	payer := client.ClusterKafka(t, b, kgo.TransactionalID("payer"))
	var isCutOff atomic.Bool
	consumer := client.Kafka(t, b, kgo.ConsumeTopics("events"), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if isCutOff.Load() {
			address = ""
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}))
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", "old")
	client.Produce(t, producer, client.Record("events", 0, "kept"))
	client.Transact(t, payer, "debit", "payments")
	expectSession(t, b, false)
	if standby == nil {
		o.Follow("Make a backup")
	} else {
		standby.AwaitCurrent()
		standby.Kill()
	}

	client.ExpectConsumed(t, conn, "jobs", []string{"old"})
	client.Produce(t, producer, client.Record("events", 0, "lost"))
	client.Produce(t, payer, client.Record("payments", 0, "credit"))
	expectPolled(t, consumer, "kept lost ")
	ids := brokerIDs(t, b)
	last := slices.MaxFunc(nodes, func(a, b *harness.Broker) int { return int(ids[a.Kafka] - ids[b.Kafka]) })
	isCutOff.Store(true) // until other records have taken the lost offsets
	for _, n := range nodes {
		must(t, errors.Join(n.Kill(), os.RemoveAll(n.Dir)))
	}
	if standby == nil {
		o.Run(last, "polylog restore -data /var/lib/polylog /backup/polylog")
	} else {
		must(t, os.Rename(standby.Dir, last.Dir))
	}
	for _, n := range nodes {
		must(t, n.Begin())
	}
	for _, n := range nodes {
		must(t, n.AwaitReady())
	}
	for address, id := range brokerIDs(t, b) {
		if before, known := ids[address]; known && id != before {
			t.Errorf("the broker id of %s has changed from %d to %d", address, before, id)
		}
	}

	client.Produce(t, producer, client.Record("events", 0, "first"), client.Record("events", 0, "second"))
	isCutOff.Store(false)
	expectPolled(t, consumer, "(truncated at 1) first second ")

	if err := payer.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.UnknownProducerID) {
		t.Fatalf("the commit of half a transaction gets %v", err)
	}
	must(t, payer.EndTransaction(t.Context(), kgo.TryAbort))
	client.Transact(t, payer, "retried", "payments")
	must(t, payer.EndTransaction(t.Context(), kgo.TryCommit))
	client.ExpectCommitted(t, b, "payments", "retried")

	expectSession(t, b, false)
	expectSession(t, b, true)
	conn = client.DialAMQP(t, b)
	client.PublishConfirmed(t, conn, "jobs", "new")
	ch := client.OpenChannel(t, conn)
	for _, body := range []string{"old", "new"} {
		if d := client.Get(t, ch, "jobs"); string(d.Body) != body || d.Redelivered != (body == "old") {
			t.Errorf("want the job %q, got %q with redelivered=%v", body, d.Body, d.Redelivered)
		}
	}
}

// brokerIDs returns the ids in Kafka's metadata, by address.
func brokerIDs(t *testing.T, b *harness.Broker) map[string]int32 {
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client.Kafka(t, b))
	must(t, err)
	ids := map[string]int32{}
	for _, broker := range metadata.Brokers {
		ids[net.JoinHostPort(broker.Host, fmt.Sprint(broker.Port))] = broker.NodeID
	}
	return ids
}

func expectSession(t *testing.T, b *harness.Broker, isPresent bool) {
	t.Helper()
	device, err := client.DialMQTT(nil, b.MQTT, "device", wire.V5)
	must(t, err)
	defer device.Reset()
	if device.Resumed != isPresent {
		t.Errorf("the CONNACK has session present = %v", device.Resumed)
	}
}

func expectPolled(t *testing.T, c *kgo.Client, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var got string
	for len(got) < len(want) && ctx.Err() == nil {
		fetches := c.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			if loss, is := errors.AsType[*kgo.ErrDataLoss](err); is {
				got += fmt.Sprintf("(truncated at %d) ", loss.ResetTo)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) { got += string(r.Value) + " " })
	}
	if got != want {
		t.Fatalf("the consumer got %q, want %q", got, want)
	}
}

func TestABackupThatRejoinsItsClusterIsNoRestore(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: []string{admin.SecretEnv}})
	b, o := c.Nodes[2], admin.NewOperator(t, c.Nodes...)
	conn := client.DialAMQP(t, b)
	client.Declare(t, client.OpenChannel(t, conn), "jobs", nil)
	client.PublishConfirmed(t, conn, "jobs", "waiting")
	o.Follow("Make a backup")
	must(t, errors.Join(b.Stop(), os.RemoveAll(b.Dir), os.Rename(o.Backup, b.Dir), b.Begin(), b.AwaitReady()))
	must(t, c.AwaitEqual(patience))
	if client.Get(t, client.OpenChannel(t, client.DialAMQP(t, b)), "jobs").Redelivered {
		t.Error("a message that nobody has received is flagged as redelivered")
	}
}
