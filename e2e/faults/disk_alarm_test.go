package faults

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestDisksOfEqualSizeFillAndDrain(t *testing.T) {
	t.Parallel()
	w, rounds := traffic.StartBacklog(t), 1
	if seed.Soaking() {
		rounds = 3
	}
	before, err := w.AwaitWhole(patience)
	must(t, err)
	for round := range rounds {
		w.Fill(w.Nodes...)
		t.Logf("the publishers are blocked after %d MiB", len(w.Owed)*traffic.BacklogBody>>20)
		admin.AwaitAPI(t, w.Nodes[0], "overview", `"kind":"disk"`)
		w.Drain(w.Nodes[round])
		admin.AwaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
	}
	must(t, admin.AwaitTolerance(1, w.Nodes...))
	for _, b := range w.Nodes {
		if strings.Contains(b.Log(), "cannot store the replicated log") {
			t.Errorf("%s has left the cluster, which began with the epochs %v", b.Name, before)
		}
	}
}

func TestTheFullestDiskBlocksAllPublishersOnAllNodes(t *testing.T) {
	t.Parallel()
	w := traffic.StartBacklog(t, "--set", "storage.segment_bytes=1MiB")
	first, full := w.Nodes[0], w.Nodes[2]
	client.CreateTopic(t, first, "events", 1)
	reading := func() error {
		_, err := client.DialPaho(t, first, "nothing").Publish(t.Context(), &paho.Publish{Topic: "readings/1", QoS: 1})
		return err
	}
	event := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		producer := client.Kafka(t, first, kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
		return producer.ProduceSync(ctx, &kgo.Record{Topic: "events", Value: []byte("x")}).FirstErr()
	}
	w.Publish(first, 2)
	free := traffic.Occupy(t, full, int(admin.Metric(full, "polylog_disk_free_bytes"))-12<<20)
	admin.AwaitMetric(t, "polylog_log_disk_full", 1, w.Nodes...)
	admin.AwaitMetric(t, "polylog_disk_alarm", 1, full)
	admin.AwaitMetric(t, "polylog_disk_alarm", 0, first)
	awaitStatusText(t, first, "WARNING: disk alarm on node 'n3'", "fullest disk: n3", "can bear now: 1")
	if !w.Publish(first, 1) {
		t.Error("an AMQP publisher is not blocked")
	}
	if err := event(); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("a Kafka producer got %v", err)
	}
	if reading() == nil {
		t.Error("an MQTT publisher is not refused")
	}
	if !regexp.MustCompile(`"level":"warn".*disk alarm`).MatchString(first.Log()) {
		t.Error("the alarm is not logged as a warning")
	}
	must(t, admin.Writes(first))
	w.Drain(full)

	free()
	admin.AwaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
	if err := errors.Join(reading(), event()); err != nil || w.Publish(first, 1) {
		t.Errorf("after the alarm a publisher is still refused: %v", err)
	}
}

func TestAClusterThatStartsOnFullDisksServesConsumers(t *testing.T) {
	t.Parallel()
	w := traffic.StartBacklog(t, "--set", "storage.segment_bytes=8MiB")
	w.Publish(w.Nodes[0], 16)
	for _, b := range w.Nodes {
		must(t, b.Stop())
		traffic.Occupy(t, b, traffic.BacklogDisk)
	}
	must(t, w.Start())
	w.Drain(w.Nodes[1])
}

// Another program has taken the space of the node's released reserve.
func TestACrashedNodeOnAFullDiskWaitsForRoom(t *testing.T) {
	t.Parallel()
	w := traffic.StartBacklog(t, "--set", "cluster.gone_after=3s")
	full := w.Nodes[2]
	w.Publish(full, 2)
	worker := client.DialToDrop(t, full)
	defer worker.Drop()
	client.Get(t, client.OpenChannel(t, worker.Connection), "backlog")
	must(t, full.Kill())
	must(t, os.RemoveAll(filepath.Join(cluster.OrderDir(full.Dir), datadir.Reserve)))
	free := traffic.Occupy(t, full, traffic.BacklogDisk)
	must(t, full.Begin())
	await(t, "the node to say why it waits", func() error { return admin.CheckLogin(t, full, "status", 1, "its disk is full") })
	w.Drain(w.Nodes[0])
	free()
	must(t, admin.AwaitTolerance(1, w.Nodes...))
	w.AwaitPublisher(full)
}

func TestASingleNodeThatStartsOnAFullDiskServesConsumers(t *testing.T) {
	t.Parallel()
	w := traffic.StartSingleBacklog(t, nil)
	w.Drain(w.Nodes[0])
	w.AwaitPublisher(w.Nodes[0])
}

// The third node is away while the queue outgrows its disk.
func TestANodeWithoutRoomReturnsWhenTheQueueIsDrained(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	// The other disks must hold the queue beside their reserves and the files that an idle NATS keeps.
	const natsKeeps = 16 << 20
	w := traffic.StartBacklogOn(t, traffic.BacklogDisk+natsKeeps, "--set", "cluster.gone_after=3s")
	small := w.Nodes[2]
	w.Publish(w.Nodes[0], 8)
	must(t, small.Stop())
	traffic.Occupy(t, small, traffic.BacklogDisk*45/100+natsKeeps)
	w.Fill(w.Nodes[:2]...)
	for len(w.Owed)*traffic.BacklogBody < 32<<20 {
		admin.AwaitMetric(t, "polylog_log_disk_full", 0, w.Nodes[0])
		w.Publish(w.Nodes[0], 4)
	}
	must(t, small.Begin())
	await(t, "the node to find that it has no room", func() error {
		if text := small.Log(); !strings.Contains(text, "MiB available; this node joins") && !strings.Contains(text, "cannot store the replicated log") {
			return errors.New("it says nothing of that")
		}
		return nil
	})
	w.Drain(w.Nodes[0])
	must(t, admin.AwaitTolerance(1, w.Nodes...))
	must(t, w.AwaitEqual(patience))
	admin.AwaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
}

// Without a margin worth the name, a node whose disk is smaller than the others' leaves. Its disk
// is then full of messages that the others have long delivered.
func TestANodeThatLeftGivesUpItsLogAndReturns(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	w := traffic.StartBacklog(t, "--set", "cluster.gone_after=3s", "--set", "storage.segment_bytes=4MiB", "--set", "storage.free_min=1MiB")
	small := w.Nodes[2]
	for len(w.Owed)*traffic.BacklogBody < 44<<20 {
		admin.AwaitMetric(t, "polylog_log_disk_full", 0, w.Nodes[0])
		w.Publish(w.Nodes[0], 4)
	}
	must(t, small.Stop())
	must(t, os.Remove(filepath.Join(small.Dir, "order", "reserve")))
	traffic.Occupy(t, small, traffic.BacklogDisk)
	must(t, small.Begin())
	awaitStatusText(t, small, "cannot store the replicated log")
	w.Drain(w.Nodes[0])
	must(t, admin.AwaitTolerance(1, w.Nodes...))
	must(t, w.AwaitEqual(patience))
}

// A file among JetStream's stands for an order that has outgrown the disk of a stopped node. The
// node keeps its files while the others are no majority, and then returns as a new voter.
func TestANodeThatLeftGivesUpItsReplicaAndReturns(t *testing.T) {
	t.Parallel()
	w := traffic.StartBacklog(t, "--set", "storage.segment_bytes=1MiB")
	small, order := w.Nodes[2], filepath.Join(w.Nodes[2].Dir, "order")
	server := func() string {
		name, _ := os.ReadFile(filepath.Join(order, "name"))
		return string(name)
	}
	before := server()
	w.Publish(w.Nodes[0], 1)
	must(t, errors.Join(small.Stop(), w.Nodes[1].Stop(), os.Remove(filepath.Join(order, "reserve"))))
	traffic.Occupy(t, small, traffic.BacklogDisk)
	must(t, os.Rename(filepath.Join(filepath.Dir(small.Dir), "occupied"), filepath.Join(order, "jetstream", "occupied")))

	must(t, small.Begin())
	await(t, "the node to wait for room", func() error {
		if !strings.Contains(small.Log(), "waiting for this node's disk to accept writes") {
			return errors.New("it says nothing of that")
		}
		return nil
	})
	if strings.Contains(small.Log(), "deleting this node's") || server() != before {
		t.Fatal("the node has given up files that no majority has")
	}

	must(t, w.Start())
	if !strings.Contains(small.Log(), "deleting this node's replica") || server() == before {
		t.Errorf("the node still has the replica of the server %s", before)
	}
	must(t, admin.AwaitTolerance(1, w.Nodes...))
	w.Drain(small)
	must(t, w.AwaitEqual(patience))
}
