package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func TestAMQPScalesToManyQueues(t *testing.T) {
	seed.Soak(t)
	const queues = 100_000
	b := harness.Start(t, harness.Options{Alone: true, Args: []string{"--set", "http.pprof=true"}})
	heap, resident := liveHeap(t, b), memory(t, b)
	rate := useQueuesOnce(t, b.AMQP, queues)
	each := int64(0)
	await(t, "idle queues take under 1,400 bytes each", func() error {
		if each = (liveHeap(t, b) - heap) / queues; each >= 1400 {
			return fmt.Errorf("they take %d bytes", each)
		}
		return nil
	})
	t.Logf("%.0f queues a second; each takes %d bytes of heap, %d resident", rate, each, (memory(t, b)-resident)/queues)

	peer, err := harness.LaunchRabbitMQ()
	must(t, err)
	defer peer.Close()
	peerRate := useQueuesOnce(t, peer.Address, queues/20)
	t.Logf("%.1f times the rate of RabbitMQ", rate/peerRate)
}

// liveHeap returns the bytes of the broker's heap after a garbage collection.
func liveHeap(t *testing.T, b *harness.Broker) (bytes int64) {
	resp, err := http.Get("http://" + b.HTTP + "/debug/pprof/heap?gc=1&debug=1")
	must(t, err)
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if _, err := fmt.Sscanf(lines.Text(), "# HeapAlloc = %d", &bytes); err == nil {
			return bytes
		}
	}
	t.Fatal("the heap profile has no HeapAlloc")
	return 0
}

// useQueuesOnce sends a message through each of n new queues, and returns the queues per second.
func useQueuesOnce(t *testing.T, address string, n int) float64 {
	const clients = 64
	var all sync.WaitGroup
	began := time.Now()
	for first := range clients {
		c, err := client.ConnectAMQP(address)
		must(t, err)
		defer c.Close()
		ch := client.OpenChannel(t, c)
		must(t, ch.Confirm(false))
		all.Go(func() {
			for i := first; i < n && !t.Failed(); i += clients {
				if err := useQueueOnce(ch, fmt.Sprint("queue-", i)); err != nil {
					t.Errorf("queue %d: %v", i, err)
				}
			}
		})
	}
	all.Wait()
	return float64(n) / time.Since(began).Seconds()
}

func useQueueOnce(ch *amqp.Channel, name string) error {
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		return err
	}
	if err := publishSmall(ch, name, 1); err != nil {
		return err
	}
	d, ok, err := ch.Get(name, false)
	if !ok {
		return errors.Join(errors.New("the message is missing"), err)
	}
	return d.Ack(false)
}

// publishSmall publishes n persistent messages of 100 bytes and waits for the last confirm.
func publishSmall(ch *amqp.Channel, queue string, n int) (err error) {
	m := amqp.Publishing{Body: make([]byte, 100), DeliveryMode: amqp.Persistent}
	var confirm *amqp.DeferredConfirmation
	for range n {
		if confirm, err = ch.PublishWithDeferredConfirm("", queue, false, false, m); err != nil {
			return err
		}
	}
	if !confirm.Wait() {
		return errors.New("a message was refused")
	}
	return nil
}

func TestAMQPScalesToALongQueue(t *testing.T) {
	seed.Soak(t)
	const backlog, rounds = 10_000_000, 9
	empty, long := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{Alone: true})
	for _, b := range []*harness.Broker{empty, long} {
		client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "q", nil)
	}
	ch := client.OpenChannel(t, client.DialAMQP(t, long))
	must(t, ch.Confirm(false))
	must(t, publishSmall(ch, "q", backlog))

	var ratios []float64
	for range rounds {
		ratios = append(ratios, passThrough(t, empty).Seconds()/passThrough(t, long).Seconds())
	}
	slices.Sort(ratios)
	median := ratios[rounds/2]
	if t.Logf("%.2f times the rate of an empty queue, in %d MiB", median, memory(t, long)>>20); median < 0.85 {
		t.Error("the target is 0.85")
	}
}

// passThrough returns how long it takes to publish 100,000 messages and consume as many.
func passThrough(t *testing.T, b *harness.Broker) time.Duration {
	const n = 100_000
	in, out := client.OpenChannel(t, client.DialAMQP(t, b)), client.OpenChannel(t, client.DialAMQP(t, b))
	defer out.Close()
	must(t, in.Confirm(false))
	must(t, out.Qos(200, 0, false))
	began := time.Now()
	ds, err := out.Consume("q", "", false, false, false, false, nil)
	must(t, err)
	published := make(chan error, 1)
	go func() { published <- publishSmall(in, "q", n) }()
	for range n {
		must(t, client.Next(t, ds).Ack(false))
	}
	must(t, <-published)
	return time.Since(began)
}
