package traffic

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The sizes of each disk and each message of a Backlog, in bytes.
const (
	BacklogDisk = 100 << 20
	BacklogBody = 512 << 10
)

// Backlog is a queue of large numbered messages on a cluster with small disks.
type Backlog struct {
	*harness.Cluster
	t    *testing.T
	sent int
	Owed map[string]bool // confirmed and not consumed yet
}

// StartBacklog starts three nodes with small disks of their own.
func StartBacklog(t *testing.T, args ...string) *Backlog {
	return StartBacklogOn(t, BacklogDisk, args...)
}

// StartBacklogOn is StartBacklog with disks of the given size.
func StartBacklogOn(t *testing.T, diskBytes int64, args ...string) *Backlog {
	seed.NeedsDisks(t, harness.SmallDisks())
	c := harness.StartCluster(t, harness.ClusterOptions{DiskBytes: diskBytes, Args: append(args, "--set", "shutdown.timeout=1s")})
	client.Must(t, admin.AwaitTolerance(1, c.Nodes...))
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0])), "backlog", nil)
	return &Backlog{Cluster: c, t: t, Owed: map[string]bool{}}
}

// StartSingleBacklog fills a queue on a single node, and starts the node again on a disk that has
// no byte left.
func StartSingleBacklog(t *testing.T, arguments amqp.Table) *Backlog {
	seed.NeedsDisks(t, harness.SmallDisks())
	c := harness.StartCluster(t, harness.ClusterOptions{Nodes: 2, Idle: true, DiskBytes: 16 << 20})
	w, b := &Backlog{Cluster: c, t: t, Owed: map[string]bool{}}, c.Nodes[0]
	b.Single(true)
	client.Must(t, os.Mkdir(b.Dir, 0o700)) // the broker would sync its parents, which are in /proc
	client.Must(t, b.Start())
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "backlog", arguments)
	if !w.Publish(b, 40) {
		t.Fatal("the publisher is not blocked")
	}
	client.Must(t, b.Kill())
	Occupy(t, b, 16<<20)
	client.Must(t, b.Start())
	return w
}

// Occupy has another program take up to so many bytes of a node's disk, and returns how it ends.
func Occupy(t *testing.T, b *harness.Broker, bytes int) (free func()) {
	name := filepath.Join(filepath.Dir(b.Dir), "occupied")
	if err := os.WriteFile(name, make([]byte, bytes), 0o600); !errors.Is(err, syscall.ENOSPC) {
		client.Must(t, err)
	}
	return func() { client.Must(t, os.Remove(name)) }
}

// OccupyExactly is Occupy that waits for all of the bytes. A node gives back preallocated space at
// its disk alarm, which would end the alarm if the other program had stopped short.
func OccupyExactly(t *testing.T, b *harness.Broker, bytes int) {
	file, err := os.Create(filepath.Join(filepath.Dir(b.Dir), "occupied"))
	client.Must(t, err)
	defer file.Close()
	rest := make([]byte, bytes)
	client.Await(t, "the space", func() error {
		n, err := file.Write(rest)
		rest = rest[n:]
		return err
	})
}

// Publish sends up to n messages, and reports whether the node has blocked the connection before.
// Random bodies keep the Raft log from compressing them.
func (w *Backlog) Publish(b *harness.Broker, n int) (blocked bool) {
	conn := client.DialToDrop(w.t, b)
	defer conn.Drop()
	notices := conn.NotifyBlocked(make(chan amqp.Blocking, 1000))
	ch := client.OpenChannel(w.t, conn.Connection)
	client.Must(w.t, ch.Confirm(false))
	body := make([]byte, BacklogBody)
	for range n {
		rand.Read(body)
		w.sent++
		id := strconv.Itoa(w.sent)
		d, err := ch.PublishWithDeferredConfirm("", "backlog", false, false, amqp.Publishing{MessageId: id, Body: body})
		client.Must(w.t, err)
		select {
		case <-d.Done():
			if d.Acked() {
				w.Owed[id] = true
			}
		case <-notices:
			return true
		case <-time.After(client.Patience):
			w.t.Fatal("a publisher is neither confirmed nor blocked")
		}
	}
	return false
}

// Fill publishes through the nodes in turn until the queue has some size and a publisher is
// blocked.
func (w *Backlog) Fill(nodes ...*harness.Broker) {
	for i, end := 0, time.Now().Add(4*client.Patience); ; i++ {
		if len(w.Owed)*BacklogBody > BacklogDisk || time.Now().After(end) {
			w.t.Fatalf("%d messages are confirmed, and the disk alarm does not hold", len(w.Owed))
		}
		b := nodes[i%len(nodes)]
		if w.Publish(b, 8) && len(w.Owed) >= 16 {
			return
		}
		admin.AwaitMetric(w.t, "polylog_log_disk_full", 0, b) // trimming the order ends an early alarm
	}
}

// Drain consumes until all confirmed messages have come. It connects again if a node restarts.
func (w *Backlog) Drain(b *harness.Broker) {
	client.Must(w.t, harness.Await(4*client.Patience, "the backlog", func() error {
		conn, err := client.ConnectAMQP(b.AMQP)
		if err != nil {
			return err
		}
		defer conn.CloseDeadline(time.Now().Add(client.Patience)) // it may be broken
		ch, err := conn.Channel()
		for more := true; more && err == nil; {
			var d amqp.Delivery
			if d, more, err = ch.Get("backlog", false); more {
				delete(w.Owed, d.MessageId)
				err = d.Ack(false)
			}
		}
		if err == nil && len(w.Owed) > 0 {
			err = fmt.Errorf("%d confirmed messages are missing", len(w.Owed))
		}
		return err
	}))
}

// AwaitPublisher waits until the node no longer blocks a publisher.
func (w *Backlog) AwaitPublisher(b *harness.Broker) {
	client.Await(w.t, "a publisher to be served", func() error {
		if w.Publish(b, 1) {
			return errors.New("it is still blocked")
		}
		return nil
	})
}
