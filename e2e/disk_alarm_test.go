package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// diskMetric returns a metric of a node that has no labels, or -1.
func diskMetric(b *harness.Broker, name string) float64 {
	_, text := answerOf(b, "/metrics")
	if m := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(text); m != nil {
		v, _ := strconv.ParseFloat(m[1], 64)
		return v
	}
	return -1
}

// answerOf returns the status and the body of a GET, or 0.
func answerOf(b *harness.Broker, path string) (status int, body string) {
	res, err := (&http.Client{Timeout: patience}).Get("http://" + b.HTTP + path)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

func awaitMetric(t *testing.T, name string, want float64, nodes ...*harness.Broker) {
	t.Helper()
	for _, b := range nodes {
		must(t, harness.Await(2*patience, fmt.Sprintf("%s of %s to be %v", name, b.Name, want), func() error {
			if got := diskMetric(b, name); got != want {
				return fmt.Errorf("it is %v", got)
			}
			return nil
		}))
	}
}

// diskBacklog is a queue of large numbered messages on a cluster with small disks.
type diskBacklog struct {
	*harness.Cluster
	t    *testing.T
	sent int
	owed map[string]bool // confirmed and not consumed yet
}

const (
	backlogDisk = 100 << 20
	backlogBody = 512 << 10
)

// startBacklog starts three nodes with small disks of their own.
func startBacklog(t *testing.T, args ...string) *diskBacklog {
	return startBacklogOn(t, backlogDisk, args...)
}

func startBacklogOn(t *testing.T, diskBytes int64, args ...string) *diskBacklog {
	seed.NeedsDisks(t, harness.SmallDisks())
	c := harness.StartCluster(t, harness.ClusterOptions{DiskBytes: diskBytes, Args: append(args, "--set", "shutdown.timeout=1s")})
	must(t, awaitTolerance(1, c.Nodes...))
	declare(t, openChannel(t, dialAMQP(t, c.Nodes[0])), "backlog", nil)
	return &diskBacklog{Cluster: c, t: t, owed: map[string]bool{}}
}

// publish sends up to n messages, and reports whether the node has blocked the connection before.
// Random bodies keep the Raft log from compressing them.
func (w *diskBacklog) publish(b *harness.Broker, n int) (blocked bool) {
	conn := dialToDrop(w.t, b)
	defer conn.drop()
	notices := conn.NotifyBlocked(make(chan amqp.Blocking, 1000))
	ch := openChannel(w.t, conn.Connection)
	must(w.t, ch.Confirm(false))
	body := make([]byte, backlogBody)
	for range n {
		rand.Read(body)
		w.sent++
		id := strconv.Itoa(w.sent)
		d, err := ch.PublishWithDeferredConfirm("", "backlog", false, false, amqp.Publishing{MessageId: id, Body: body})
		must(w.t, err)
		select {
		case <-d.Done():
			if d.Acked() {
				w.owed[id] = true
			}
		case <-notices:
			return true
		case <-time.After(patience):
			w.t.Fatal("a publisher is neither confirmed nor blocked")
		}
	}
	return false
}

// fill publishes through the nodes in turn until the queue has some size and a publisher is
// blocked.
func (w *diskBacklog) fill(nodes ...*harness.Broker) {
	for i, end := 0, time.Now().Add(4*patience); ; i++ {
		if len(w.owed)*backlogBody > backlogDisk || time.Now().After(end) {
			w.t.Fatalf("%d messages are confirmed, and the disk alarm does not hold", len(w.owed))
		}
		b := nodes[i%len(nodes)]
		if w.publish(b, 8) && len(w.owed) >= 16 {
			return
		}
		awaitMetric(w.t, "polylog_log_disk_full", 0, b) // trimming the order ends an early alarm
	}
}

// drain consumes until all confirmed messages have come. It connects again if a node restarts.
func (w *diskBacklog) drain(b *harness.Broker) {
	must(w.t, harness.Await(4*patience, "the backlog", func() error {
		conn, err := connectAMQP(b.AMQP)
		if err != nil {
			return err
		}
		defer conn.CloseDeadline(time.Now().Add(patience)) // it may be broken
		ch, err := conn.Channel()
		for more := true; more && err == nil; {
			var d amqp.Delivery
			if d, more, err = ch.Get("backlog", false); more {
				delete(w.owed, d.MessageId)
				err = d.Ack(false)
			}
		}
		if err == nil && len(w.owed) > 0 {
			err = fmt.Errorf("%d confirmed messages are missing", len(w.owed))
		}
		return err
	}))
}

// occupy has another program take up to so many bytes of a node's disk, and returns how it ends.
func occupy(t *testing.T, b *harness.Broker, bytes int) (free func()) {
	name := filepath.Join(filepath.Dir(b.Dir), "occupied")
	if err := os.WriteFile(name, make([]byte, bytes), 0o600); !errors.Is(err, syscall.ENOSPC) {
		must(t, err)
	}
	return func() { must(t, os.Remove(name)) }
}

func TestDisksOfEqualSizeFillAndDrain(t *testing.T) {
	t.Parallel()
	w, rounds := startBacklog(t), 1
	if seed.Soaking() {
		rounds = 3
	}
	before, err := w.AwaitWhole(patience)
	must(t, err)
	for round := range rounds {
		w.fill(w.Nodes...)
		t.Logf("the publishers are blocked after %d MiB", len(w.owed)*backlogBody>>20)
		awaitAPI(t, w.Nodes[0], "overview", `"kind":"disk"`)
		w.drain(w.Nodes[round])
		awaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
	}
	must(t, awaitTolerance(1, w.Nodes...))
	for _, b := range w.Nodes {
		if strings.Contains(b.Log(), "cannot store the replicated log") {
			t.Errorf("%s has left the cluster, which began with the epochs %v", b.Name, before)
		}
	}
}

func TestTheFullestDiskBlocksAllPublishersOnAllNodes(t *testing.T) {
	t.Parallel()
	w := startBacklog(t, "--set", "storage.segment_bytes=1MiB")
	first, full := w.Nodes[0], w.Nodes[2]
	createTopic(t, first, "events", 1)
	reading := func() error {
		_, err := dialPaho(t, first, "nothing").Publish(t.Context(), &paho.Publish{Topic: "readings/1", QoS: 1})
		return err
	}
	event := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		producer := kafkaClient(t, first, kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
		return producer.ProduceSync(ctx, &kgo.Record{Topic: "events", Value: []byte("x")}).FirstErr()
	}
	w.publish(first, 2)
	free := occupy(t, full, int(diskMetric(full, "polylog_disk_free_bytes"))-12<<20)
	awaitMetric(t, "polylog_log_disk_full", 1, w.Nodes...)
	awaitMetric(t, "polylog_disk_alarm", 1, full)
	awaitMetric(t, "polylog_disk_alarm", 0, first)
	awaitStatusText(t, first, "WARNING: disk alarm on node 'n3'", "fullest disk: n3", "can bear now: 1")
	if !w.publish(first, 1) {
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
	must(t, writes(first))
	w.drain(full)

	free()
	awaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
	if err := errors.Join(reading(), event()); err != nil || w.publish(first, 1) {
		t.Errorf("after the alarm a publisher is still refused: %v", err)
	}
}

func TestAClusterThatStartsOnFullDisksServesConsumers(t *testing.T) {
	t.Parallel()
	w := startBacklog(t, "--set", "storage.segment_bytes=8MiB")
	w.publish(w.Nodes[0], 16)
	for _, b := range w.Nodes {
		must(t, b.Stop())
		occupy(t, b, backlogDisk)
	}
	must(t, w.Start())
	w.drain(w.Nodes[1])
}

// startSingleBacklog fills a queue on a single node, and starts the node again on a disk that has
// no byte left.
func startSingleBacklog(t *testing.T, arguments amqp.Table) *diskBacklog {
	seed.NeedsDisks(t, harness.SmallDisks())
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, Idle: true, DiskBytes: 16 << 20})
	w, b := &diskBacklog{Cluster: c, t: t, owed: map[string]bool{}}, c.Nodes[0]
	b.Single(true)
	must(t, os.Mkdir(b.Dir, 0o700)) // the broker would sync its parents, which are in /proc
	must(t, b.Start())
	declare(t, openChannel(t, dialAMQP(t, b)), "backlog", arguments)
	if !w.publish(b, 40) {
		t.Fatal("the publisher is not blocked")
	}
	must(t, b.Kill())
	occupy(t, b, 16<<20)
	must(t, b.Start())
	return w
}

func (w *diskBacklog) awaitPublisher(b *harness.Broker) {
	await(w.t, "a publisher to be served", func() error {
		if w.publish(b, 1) {
			return errors.New("it is still blocked")
		}
		return nil
	})
}

func TestASingleNodeThatStartsOnAFullDiskServesConsumers(t *testing.T) {
	t.Parallel()
	w := startSingleBacklog(t, nil)
	w.drain(w.Nodes[0])
	w.awaitPublisher(w.Nodes[0])
}

// The third node is away while the queue outgrows its disk.
func TestANodeWithoutRoomReturnsWhenTheQueueIsDrained(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	// The other disks must hold the queue beside their reserves and the files that an idle NATS keeps.
	const natsKeeps = 16 << 20
	w := startBacklogOn(t, backlogDisk+natsKeeps, "--set", "cluster.gone_after=3s")
	small := w.Nodes[2]
	w.publish(w.Nodes[0], 8)
	must(t, small.Stop())
	occupy(t, small, backlogDisk*45/100+natsKeeps)
	w.fill(w.Nodes[:2]...)
	for len(w.owed)*backlogBody < 32<<20 {
		awaitMetric(t, "polylog_log_disk_full", 0, w.Nodes[0])
		w.publish(w.Nodes[0], 4)
	}
	must(t, small.Begin())
	await(t, "the node to find that it has no room", func() error {
		if text := small.Log(); !strings.Contains(text, "this node has room for") && !strings.Contains(text, "cannot store the replicated log") {
			return errors.New("it says nothing of that")
		}
		return nil
	})
	w.drain(w.Nodes[0])
	must(t, awaitTolerance(1, w.Nodes...))
	must(t, w.AwaitEqual(patience))
	awaitMetric(t, "polylog_log_disk_full", 0, w.Nodes...)
}

// Without a margin worth the name, a node whose disk is smaller than the others' leaves. Its disk
// is then full of messages that the others have long delivered.
func TestANodeThatLeftGivesUpItsLogAndReturns(t *testing.T) {
	seed.Soak(t)
	t.Parallel()
	w := startBacklog(t, "--set", "cluster.gone_after=3s", "--set", "storage.segment_bytes=4MiB", "--set", "storage.free_min=1MiB")
	small := w.Nodes[2]
	for len(w.owed)*backlogBody < 44<<20 {
		awaitMetric(t, "polylog_log_disk_full", 0, w.Nodes[0])
		w.publish(w.Nodes[0], 4)
	}
	must(t, small.Stop())
	must(t, os.Remove(filepath.Join(small.Dir, "order", "reserve")))
	occupy(t, small, backlogDisk)
	must(t, small.Begin())
	awaitStatusText(t, small, "cannot store the replicated log")
	w.drain(w.Nodes[0])
	must(t, awaitTolerance(1, w.Nodes...))
	must(t, w.AwaitEqual(patience))
}

// A file among JetStream's stands for an order that has outgrown the disk of a stopped node. The
// node keeps its files while the others are no majority, and then returns as a new voter.
func TestANodeThatLeftGivesUpItsReplicaAndReturns(t *testing.T) {
	t.Parallel()
	w := startBacklog(t, "--set", "storage.segment_bytes=1MiB")
	small, order := w.Nodes[2], filepath.Join(w.Nodes[2].Dir, "order")
	server := func() string {
		name, _ := os.ReadFile(filepath.Join(order, "name"))
		return string(name)
	}
	before := server()
	w.publish(w.Nodes[0], 1)
	must(t, errors.Join(small.Stop(), w.Nodes[1].Stop(), os.Remove(filepath.Join(order, "reserve"))))
	occupy(t, small, backlogDisk)
	must(t, os.Rename(filepath.Join(filepath.Dir(small.Dir), "occupied"), filepath.Join(order, "jetstream", "occupied")))

	must(t, small.Begin())
	await(t, "the node to wait for room", func() error {
		if !strings.Contains(small.Log(), "waits until its disk takes writes") {
			return errors.New("it says nothing of that")
		}
		return nil
	})
	if strings.Contains(small.Log(), "gives up") || server() != before {
		t.Fatal("the node has given up files that no majority has")
	}

	must(t, w.Start())
	if !strings.Contains(small.Log(), "gives up its copy of the replicated log") || server() == before {
		t.Errorf("the node still has the replica of the server %s", before)
	}
	must(t, awaitTolerance(1, w.Nodes...))
	w.drain(small)
	must(t, w.AwaitEqual(patience))
}
