package faults

import (
	"crypto/rand"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/internal/traffic"
)

// More than each disk can hold passes through a queue within one replay window.
func TestTheReplayWindowYieldsBeforeASmallDiskIsFull(t *testing.T) {
	t.Parallel()
	const disk, pause = 160 << 20, 50 * time.Millisecond
	w := traffic.StartBacklogOn(t, disk, "--set", "storage.segment_bytes=2MiB", "--set", "storage.free_min=16MiB")
	conn := client.DialAMQP(t, w.Nodes[1])
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 100))
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{"x-ack-policy": "until-read"})
	must(t, ch.Confirm(false))
	body := make([]byte, traffic.BacklogBody)
	for i := range disk * 5 / 4 / len(body) {
		rand.Read(body) // so that the replicated log cannot compress it
		client.NewConfirmer(t, ch).Sends("", "orders", amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}, true)
		must(t, client.Get(t, ch, "orders").Ack(false))
		if len(blocked) > 0 {
			t.Fatalf("the publisher was blocked after %d MiB", i*len(body)>>20)
		}
		if i == 10 && len(client.FetchAll(t, w.Nodes[0], "orders")) != i+1 {
			t.Fatal("the window yields although the disks are nearly empty")
		}
		time.Sleep(pause)
	}
	admin.AwaitAPI(t, w.Nodes[0], "overview", `"kind":"short-replay-window"`)
}
