package shop

import (
	"context"
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Nodes are the addresses of one protocol. A client begins with the first, and goes on to the next
// when its connection fails.
type Nodes []string

// amqpLink is a channel that is opened again after a failure.
type amqpLink struct {
	nodes Nodes
	dials int
	conn  *amqp.Connection
}

func (l *amqpLink) open() (ch *amqp.Channel, err error) {
	l.close()
	address := l.nodes[l.dials%len(l.nodes)]
	l.dials++
	l.conn, err = amqp.DialConfig("amqp://guest:guest@"+address+"/", amqp.Config{Heartbeat: patience, Dial: amqp.DefaultDial(patience)})
	if err != nil {
		l.conn = nil
		return nil, err
	}
	return l.conn.Channel()
}

func (l *amqpLink) close() {
	if l.conn != nil {
		_ = l.conn.CloseDeadline(time.Now().Add(patience)) // it may be broken already
		l.conn = nil
	}
}

type amqpSender struct {
	amqpLink
	exchange, key string
	ch            *amqp.Channel // nil after a failure
}

// Publisher publishes with confirms. Its messages have the header "customer".
func Publisher(nodes Nodes, exchange, routingKey string) Sender {
	return &amqpSender{amqpLink: amqpLink{nodes: nodes}, exchange: exchange, key: routingKey}
}

func (s *amqpSender) send(round []message) (err error) {
	ch := s.ch
	if s.ch = nil; ch == nil {
		if ch, err = s.open(); err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
	}
	confirms := make([]*amqp.DeferredConfirmation, len(round))
	for i, m := range round {
		p := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"customer": m.Customer}, Body: m.body()}
		if confirms[i], err = ch.PublishWithDeferredConfirm(s.exchange, s.key, false, false, p); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, c := range confirms {
		if ok, err := c.WaitContext(ctx); !ok {
			return errors.Join(err, errors.New("a message was not confirmed"))
		}
	}
	s.ch = ch
	return nil
}

const (
	prefetch = 50
	// workPause is how long a worker takes for each Customers messages, so that it holds some.
	workPause = 2 * time.Millisecond
)

// StartWorker consumes a queue and acknowledges each message, until stop is called.
func StartWorker(nodes Nodes, queue string, t *Tally) (stop func()) {
	return background(func(ctx context.Context) {
		l := amqpLink{nodes: nodes}
		defer l.close()
		for ; ctx.Err() == nil; pause(ctx, retryPause) {
			if ch, err := l.open(); err == nil && ch.Qos(prefetch, 0, false) == nil {
				work(ctx, ch, queue, t)
			}
		}
	})
}

// work returns when ctx ends or the channel fails.
func work(ctx context.Context, ch *amqp.Channel, queue string, t *Tally) {
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	for err == nil {
		select {
		case <-ctx.Done():
			return
		case d, open := <-deliveries:
			if !open {
				return
			}
			if d.DeliveryTag%Customers == 0 {
				pause(ctx, workPause)
			}
			t.note(&t.counts.ByAMQP, nil, d.Body)
			err = d.Ack(false)
		}
	}
}
