package faults

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// joinBytesVar, in the environment, is how much data a cluster holds when an empty node joins it.
const joinBytesVar = "POLYLOG_JOIN_BYTES"

// fill produces so many bytes to a topic.
func fill(t testing.TB, b *harness.Broker, topic string, bytes int) {
	t.Helper()
	client.CreateTopic(t, b, topic, 4)
	c := client.Kafka(t, b, kgo.ProducerBatchMaxBytes(900_000), kgo.MaxBufferedRecords(200), kgo.ProducerBatchCompression(kgo.NoCompression()))
	body := []byte(strings.Repeat("0123456789abcdef", 2048)) // 32 KiB
	for i := range bytes / len(body) {
		c.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(i % 4), Value: body}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("producing: %v", err)
			}
		})
	}
	must(t, c.Flush(t.Context()))
	c.Close()
}

// TestEmptyNodeJoinsUnderLoad fills a cluster, and lets a node with an empty disk join it while
// others publish: a new one, and then one that has lost its disk.
func TestEmptyNodeJoinsUnderLoad(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	size := 128 << 20
	if n, err := strconv.Atoi(os.Getenv(joinBytesVar)); err == nil && n > 0 {
		size = n
	}
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "shutdown.timeout=2s"}})
	must(t, admin.AwaitSettled(c))
	began := time.Now()
	fill(t, c.Nodes[0], "bulk", size)
	t.Logf("%d MiB were produced in %v", size>>20, time.Since(began).Round(time.Millisecond))
	load := traffic.StartLoad(t, c, "orders")
	load.AwaitMore(t, 50)

	fourth, err := c.Add("n4")
	must(t, err)
	began = time.Now()
	must(t, fourth.Begin())
	must(t, harness.Await(time.Hour, "the new node", func() error { return ended(fourth) }))
	t.Logf("an empty node served after %v", time.Since(began).Round(time.Millisecond))
	load.AwaitMore(t, 50)

	lost := c.Nodes[1]
	must(t, lost.Kill())
	must(t, os.RemoveAll(lost.Dir))
	began = time.Now()
	must(t, lost.Begin())
	must(t, harness.Await(time.Hour, "the node without its disk", func() error { return ended(lost) }))
	t.Logf("a node that had lost its disk served after %v", time.Since(began).Round(time.Millisecond))
	load.AwaitMore(t, 50)
	must(t, admin.AwaitSettled(c))
	load.Check(t, fourth)
	must(t, c.AwaitEqual(patience))
	for _, b := range []*harness.Broker{fourth, lost} {
		first, next := client.Bounds(t, b, "bulk")
		for p := range next {
			if n := next[p] - first[p]; n != int64(size/32768/4) {
				t.Errorf("%s has %d records in partition %d", b.Name, n, p)
			}
		}
	}
	must(t, errors.Join(fourth.Stop(), lost.Stop()))
	admin.CheckLog(t, fourth)
	admin.CheckLog(t, lost)
}

// ended says whether a node that was begun serves; one that has ended does as well, and is found
// later.
func ended(b *harness.Broker) error {
	if b.Ended() {
		return nil
	}
	return b.Ready()
}

// TestSingleNodeBecomesTheFirstOfThree gives a node data while it is alone, and then starts it as
// one of a cluster whose other nodes are empty.
func TestSingleNodeBecomesTheFirstOfThree(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c, err := harness.LaunchCluster(harness.ClusterOptions{Idle: true})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	single := c.Nodes[0]
	single.Single(true)
	must(t, single.Start())
	conn := client.DialAMQP(t, single)
	client.Declare(t, client.OpenChannel(t, conn), "orders", nil)
	client.PublishConfirmed(t, conn, "orders", client.Numbered("alone", 500)...)
	fill(t, single, "bulk", 16<<20)
	d := client.Get(t, client.OpenChannel(t, conn), "orders")
	must(t, d.Ack(false))
	must(t, conn.Close())
	must(t, single.Stop())
	single.Single(false)
	began := time.Now()
	must(t, c.Start())
	t.Logf("it could not be used for %v", time.Since(began).Round(time.Millisecond))
	must(t, admin.AwaitSettled(c))
	must(t, c.AwaitEqual(patience))
	for _, b := range c.Nodes {
		first, next := client.Bounds(t, b, "bulk")
		for p := range next {
			if n := next[p] - first[p]; n != 128 {
				t.Errorf("%s has %d records in partition %d of what was there before", b.Name, n, p)
			}
		}
	}
	ch := client.OpenChannel(t, client.DialAMQP(t, c.Nodes[2]))
	for i := 1; i < 500; i++ {
		if d := client.Get(t, ch, "orders"); string(d.Body) != fmt.Sprint("alone ", i) {
			t.Fatalf("message %d is %q", i, d.Body)
		} else {
			must(t, d.Ack(false))
		}
	}
	client.ExpectEmpty(t, ch, "orders")
	client.PublishConfirmed(t, client.DialAMQP(t, c.Nodes[1]), "orders", "together")
}

// TestRollingRestartLosesNothing stops and starts one node after another under load, and then lets
// one be away until the order that it needs is trimmed.
func TestRollingRestartLosesNothing(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Args: []string{"--set", "shutdown.timeout=2s", "--set", "cluster.backlog_bytes=1MiB", "--set", "cluster.gone_after=2s"}})
	must(t, admin.AwaitSettled(c))
	load := traffic.StartLoad(t, c, "orders")
	for _, b := range c.Nodes {
		load.AwaitMore(t, 100)
		began := time.Now()
		must(t, b.Stop())
		stopped := time.Since(began)
		must(t, b.Start())
		t.Logf("%s stopped in %v and served again after %v", b.Name, stopped.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
		must(t, admin.AwaitSettled(c))
	}

	away := c.Nodes[1]
	must(t, away.Kill())
	load.AwaitMore(t, 3) // two may have been on their way, so the third is one which the killed node cannot have heard of
	var missed uint64
	await(t, "the end of the order", func() error {
		s, err := c.Nodes[0].Status()
		if err == nil && s.Order.Error != "" {
			err = errors.New(s.Order.Error)
		}
		missed = s.Order.Last
		return err
	})
	fill(t, c.Nodes[0], "bulk", 24<<20)
	await(t, "the order to be trimmed", func() error {
		s, err := c.Nodes[0].Status()
		if err == nil && s.Order.First <= missed {
			err = fmt.Errorf("it begins at %d, and had come to %d when %s was dead", s.Order.First, missed, away.Name)
		}
		return err
	})
	began := time.Now()
	must(t, away.Start())
	t.Logf("%s, which was away for too long, served again after %v", away.Name, time.Since(began).Round(time.Millisecond))
	if !strings.Contains(away.Log(), "copied the log") {
		t.Errorf("it did not say that it copied another node's log")
	}
	must(t, admin.AwaitSettled(c))
	load.Check(t, away)
	must(t, c.AwaitEqual(patience))
}

// TestWhoDoesNotBelongIsRefused starts nodes that must not join: of a name that is taken, with
// another secret, and with the data of another cluster.
func TestWhoDoesNotBelongIsRefused(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := harness.StartCluster(t, harness.ClusterOptions{})
	must(t, admin.AwaitSettled(c))
	refused := func(t *testing.T, b *harness.Broker, says string) {
		t.Helper()
		must(t, b.Begin())
		await(t, "the node to be refused", func() error {
			switch {
			case b.Ready() == nil:
				t.Fatalf("%s serves", b.Name)
			case !strings.Contains(b.Log(), says):
				return fmt.Errorf("it does not say %q", says)
			}
			return nil
		})
		must(t, b.Kill())
	}
	t.Run("TakenName", func(t *testing.T) {
		b, err := c.Aside("n2")
		must(t, err)
		defer b.Close() // it was killed
		refused(t, b, "another process is already running as node 'n2'")
	})
	t.Run("WrongSecret", func(t *testing.T) {
		b, err := c.Aside("n5", "POLYLOG_CLUSTER_SECRET=another")
		must(t, err)
		defer b.Close() // it was killed
		refused(t, b, "has another cluster.secret")
	})
	t.Run("OtherCluster", func(t *testing.T) {
		other := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, Args: []string{"--set", "cluster.replicas=2"}})
		must(t, other.Nodes[0].Stop())
		b, err := c.Aside("n6")
		must(t, err)
		defer b.Close() // it was killed
		must(t, os.RemoveAll(b.Dir))
		must(t, os.CopyFS(b.Dir, os.DirFS(other.Nodes[0].Dir)))
		must(t, os.RemoveAll(b.Dir+"/order"))
		refused(t, b, "it belongs to another cluster")
	})
	must(t, admin.AwaitSettled(c)) // nobody was harmed
	must(t, c.AwaitEqual(patience))
}
