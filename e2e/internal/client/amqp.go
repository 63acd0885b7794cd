package client

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// ConnectAMQP connects as guest.
func ConnectAMQP(address string) (*amqp.Connection, error) {
	return amqp.DialConfig("amqp://guest:guest@"+address+"/", amqp.Config{
		Heartbeat: Patience, Dial: amqp.DefaultDial(Patience),
	})
}

// DialAMQP connects for as long as the test lasts.
func DialAMQP(t testing.TB, b *harness.Broker) *amqp.Connection {
	t.Helper()
	conn, err := ConnectAMQP(b.AMQP)
	Must(t, err)
	t.Cleanup(func() { conn.Close() }) // the test may have ended it
	return conn
}

// Dropper is an AMQP connection whose socket the test can break.
type Dropper struct {
	*amqp.Connection
	Drop func() // closes the socket without a word of AMQP
}

// DialToDrop connects with a socket that can be broken.
func DialToDrop(t testing.TB, b *harness.Broker) Dropper {
	t.Helper()
	var sock net.Conn
	conn, err := amqp.DialConfig("amqp://guest:guest@"+b.AMQP+"/", amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		c, err := amqp.DefaultDial(Patience)(network, addr)
		sock = c
		return c, err
	}})
	Must(t, err)
	t.Cleanup(func() { conn.Close() }) // the test may have ended it
	return Dropper{conn, func() { sock.Close() }}
}

// OpenChannel opens a channel, or ends the test.
func OpenChannel(t testing.TB, c *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := c.Channel()
	Must(t, err)
	return ch
}

// Declare declares a durable queue.
func Declare(t testing.TB, ch *amqp.Channel, name string, args amqp.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(name, true, false, false, false, args)
	Must(t, err)
}

// DeclareDelayed declares the direct exchange "later", and queues that are bound by their names.
func DeclareDelayed(t *testing.T, ch *amqp.Channel, queues ...string) {
	t.Helper()
	Must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}))
	for _, q := range queues {
		Declare(t, ch, q, nil)
		Must(t, ch.QueueBind(q, q, "later", false, nil))
	}
}

// PublishConfirmed publishes texts to a queue and waits until all are confirmed.
func PublishConfirmed(t testing.TB, c *amqp.Connection, queue string, texts ...string) {
	t.Helper()
	ch := OpenChannel(t, c)
	defer ch.Close() // all is confirmed
	Must(t, ch.Confirm(false))
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	var waits []*amqp.DeferredConfirmation
	for _, text := range texts {
		d, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", queue, true, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(text)})
		Must(t, err)
		waits = append(waits, d)
	}
	for i, d := range waits {
		if ok, err := d.WaitContext(ctx); err != nil || !ok {
			t.Fatalf("message %d of %d to queue %s was not confirmed: %v", i, len(waits), queue, err)
		}
	}
}

// Confirmer is a channel that waits for the confirm of each message.
type Confirmer struct {
	*amqp.Channel
	t *testing.T
}

// NewConfirmer wraps a channel. The caller must put it into confirm mode before it sends.
func NewConfirmer(t *testing.T, ch *amqp.Channel) Confirmer { return Confirmer{ch, t} }

// Sends publishes a message, which the broker must confirm or refuse as wantAck says.
func (c Confirmer) Sends(exchange, key string, m amqp.Publishing, wantAck bool) {
	c.t.Helper()
	confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, m)
	Must(c.t, err)
	if confirm.Wait() != wantAck {
		c.t.Fatalf("message %q: the confirm is not %v", m.MessageId, wantAck)
	}
}

// Holds checks how many messages of a queue are ready.
func (c Confirmer) Holds(queue string, want int) {
	c.t.Helper()
	if got := Ready(c.t, c.Channel, queue); got != want {
		c.t.Fatalf("queue %s has %d messages, want %d", queue, got, want)
	}
}

// Next returns the next delivery, which must come in time.
func Next(t testing.TB, ds <-chan amqp.Delivery) amqp.Delivery {
	t.Helper()
	select {
	case d, ok := <-ds:
		if !ok {
			t.Fatal("the consumer ended, and a delivery was expected")
		}
		return d
	case <-time.After(Patience):
		t.Fatalf("no delivery within %v", Patience)
	}
	panic("not reached")
}

// Get gets a message that must be there.
func Get(t testing.TB, ch *amqp.Channel, queue string) amqp.Delivery {
	t.Helper()
	d, ok, err := ch.Get(queue, false)
	Must(t, err)
	if !ok {
		t.Fatalf("queue %s has nothing to get", queue)
	}
	return d
}

// ExpectEmpty sees that there is nothing to get.
func ExpectEmpty(t testing.TB, ch *amqp.Channel, queue string) {
	t.Helper()
	if d, ok, err := ch.Get(queue, false); err != nil || ok {
		t.Fatalf("queue %s has %q to get (%v), and should be empty", queue, d.Body, err)
	}
}

// ExpectConsumed takes and acknowledges the next messages of a queue, which must be these.
func ExpectConsumed(t *testing.T, conn *amqp.Connection, queue string, want []string) {
	t.Helper()
	ch := OpenChannel(t, conn)
	ds, err := ch.Consume(queue, "", false, false, false, false, nil)
	Must(t, err)
	for _, text := range want {
		d := Next(t, ds)
		if string(d.Body) != text {
			t.Fatalf("%s delivers %.20q (%d bytes), want %.20q", queue, d.Body, len(d.Body), text)
		}
		Must(t, d.Ack(false))
	}
	Must(t, ch.Close())
}

// Ready returns how many messages of a queue wait.
func Ready(t testing.TB, ch *amqp.Channel, queue string) int {
	t.Helper()
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	Must(t, err)
	return q.Messages
}

// AwaitReady waits until a queue has so many ready messages.
func AwaitReady(t *testing.T, ch *amqp.Channel, queue string, want int) {
	t.Helper()
	Await(t, "the length of "+queue, func() error {
		if n := Ready(t, ch, queue); n != want {
			return fmt.Errorf("it is %d, want %d", n, want)
		}
		return nil
	})
}

// ReadStream starts a consumer on a connection of its own.
func ReadStream(t *testing.T, b *harness.Broker, name string, prefetch int, start any) <-chan amqp.Delivery {
	t.Helper()
	ch := OpenChannel(t, DialAMQP(t, b))
	Must(t, ch.Qos(prefetch, 0, false))
	ds, err := ch.Consume(name, "", false, false, false, false, amqp.Table{"x-stream-offset": start})
	Must(t, err)
	return ds
}
