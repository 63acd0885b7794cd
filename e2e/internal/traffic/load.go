package traffic

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// Load is two publishers in the background, which count their confirms. Each goes to another node
// when its own ends.
type Load struct {
	c         *harness.Cluster
	queue     string
	Stop      context.CancelFunc
	all       sync.WaitGroup
	confirmed atomic.Int64
	mu        sync.Mutex
	ids       map[string]bool
	longest   time.Duration // without a confirm, by any of them
}

// StartLoad declares the queue, and publishes to it until the load is stopped or the test ends.
func StartLoad(t testing.TB, c *harness.Cluster, queue string) *Load {
	t.Helper()
	l := &Load{c: c, queue: queue, ids: map[string]bool{}}
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, c.Nodes[0])), queue, nil)
	client.Must(t, c.AwaitEqual(client.Patience)) // a node that does not know of the queue yet would drop what is published to it, as to any queue that is not there
	ctx, stop := context.WithCancel(context.Background())
	l.Stop = func() { stop(); l.all.Wait() }
	t.Cleanup(l.Stop)
	for i := range 2 {
		l.all.Go(func() { l.publish(ctx, i) })
	}
	return l
}

// PublishAndHold fills the queue "kept", and leaves its first message unacknowledged.
func PublishAndHold(t *testing.T, b *harness.Broker) []string {
	conn, bodies := client.DialAMQP(t, b), client.Numbered("kept", 20)
	client.Declare(t, client.OpenChannel(t, conn), "kept", nil)
	client.PublishConfirmed(t, conn, "kept", bodies...)
	client.Get(t, client.OpenChannel(t, conn), "kept")
	return bodies
}

func (l *Load) publish(ctx context.Context, number int) {
	last := time.Now()
	for turn, serial := number, 0; ctx.Err() == nil; turn++ {
		conn, err := client.ConnectAMQP(l.c.Nodes[turn%len(l.c.Nodes)].AMQP)
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Millisecond):
			}
			continue
		}
		ch, err := conn.Channel()
		if err == nil {
			err = ch.Confirm(false)
		}
		for err == nil && ctx.Err() == nil {
			id := fmt.Sprintf("%d-%d", number, serial)
			serial++
			wait, cancel := context.WithTimeout(context.Background(), client.Patience)
			var d *amqp.DeferredConfirmation
			var ok bool
			if d, err = ch.PublishWithDeferredConfirm("", l.queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(id)}); err == nil {
				ok, err = d.WaitContext(wait)
			}
			cancel()
			if err != nil || !ok {
				break
			}
			l.confirmed.Add(1)
			l.mu.Lock()
			l.ids[id] = true
			l.longest = max(l.longest, time.Since(last))
			l.mu.Unlock()
			last = time.Now()
			select {
			case <-ctx.Done():
			case <-time.After(5 * time.Millisecond):
			}
		}
		conn.CloseDeadline(time.Now().Add(time.Second)) // it may be broken
	}
}

// Check stops the load and sees that all that was confirmed is there.
func (l *Load) Check(t testing.TB, b *harness.Broker) {
	t.Helper()
	l.Stop()
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	client.Must(t, ch.Qos(1000, 0, false))
	ds, err := ch.Consume(l.queue, "", false, false, false, false, nil)
	client.Must(t, err)
	missing := len(l.ids) // that have not come
	t.Logf("%d messages were confirmed; a publisher was without a confirm for at most %v", missing, l.longest.Round(time.Millisecond))
	end := time.After(2 * client.Patience)
	for n := 0; missing > 0; {
		select {
		case d := <-ds:
			if l.ids[string(d.Body)] {
				delete(l.ids, string(d.Body))
				missing--
			}
			if n++; n%500 == 0 || missing == 0 {
				client.Must(t, ch.Ack(d.DeliveryTag, true))
			}
		case <-end:
			for id := range l.ids {
				t.Fatalf("%d messages that were confirmed are not there, %s among them", missing, id)
			}
		}
	}
}

// AwaitMore waits until the load has got so many more confirms.
func (l *Load) AwaitMore(t testing.TB, n int64) {
	t.Helper()
	from := l.confirmed.Load()
	client.Must(t, harness.Await(2*client.Patience, "confirms", func() error { // there may be an election before the first
		if now := l.confirmed.Load(); now < from+n {
			return fmt.Errorf("there were %d", now-from)
		}
		return nil
	}))
}
