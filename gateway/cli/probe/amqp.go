package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// amqpClient is the probe's AMQP client, which also owns the queue. It acknowledges nothing, so the
// messages stay for the other clients.
type amqpClient struct {
	conn       *amqp.Connection
	channel    *amqp.Channel
	queue      string
	deliveries <-chan amqp.Delivery
}

func (b *Broker) connectAMQP(ctx context.Context, queue string) (client, error) {
	socket, err := b.dial(ctx, b.AMQP)
	if err != nil {
		return nil, err
	}
	c := &amqpClient{queue: queue}
	login := &amqp.PlainAuth{Username: b.User, Password: b.Password}
	if c.conn, err = amqp.Open(socket, amqp.Config{SASL: []amqp.Authentication{login}, Vhost: cmp.Or(b.Vhost, "/")}); err == nil {
		err = c.subscribe()
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	return c, nil
}

func (c *amqpClient) subscribe() (err error) {
	if c.channel, err = c.conn.Channel(); err != nil {
		return err
	}
	// The expiry removes the queue of a probe that was killed. The ack policy lets the topic go with
	// the queue, although the probe's other clients have read it.
	arguments := amqp.Table{"x-expires": (10 * time.Minute).Milliseconds(), "x-ack-policy": "delete"}
	if _, err := c.channel.QueueDeclare(c.queue, true, false, false, false, arguments); err != nil {
		return err
	}
	if c.deliveries, err = c.channel.Consume(c.queue, c.queue, false, false, false, false, nil); err != nil {
		return err
	}
	return c.channel.Confirm(false)
}

func (c *amqpClient) send(ctx context.Context, body string) error {
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}
	confirm, err := c.channel.PublishWithDeferredConfirmWithContext(ctx, "", c.queue, false, false, message)
	if err != nil {
		return err
	}
	confirmed, err := confirm.WaitContext(ctx)
	if err == nil && !confirmed {
		err = errors.New("the broker did not confirm the message")
	}
	return err
}

func (c *amqpClient) receive(ctx context.Context) ([]string, error) {
	select {
	case d, open := <-c.deliveries:
		if !open {
			return nil, amqp.ErrClosed
		}
		return []string{string(d.Body)}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// leave ends the consumer, and requeues its messages.
func (c *amqpClient) leave() error {
	if err := c.channel.Cancel(c.queue, false); err != nil {
		return err
	}
	return c.channel.Nack(0, true, true)
}

func (c *amqpClient) close() error {
	defer c.conn.Close()
	if _, err := c.channel.QueueDelete(c.queue, false, false, false); err != nil {
		return fmt.Errorf("deleting the queue %s: %w", c.queue, err)
	}
	return nil
}
