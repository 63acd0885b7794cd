package outboxamqp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/outbox"
	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

const (
	// defaultPrefetch hides the round trip to the broker, and leaves messages for other consumers.
	defaultPrefetch = 32
	consumerTag     = "outbox"
	// stopTimeout is how long a consumer that stops waits for the broker.
	stopTimeout = 10 * time.Second
)

// Consume handles the messages of a queue, one at a time, until ctx ends. For each message it
// begins a transaction, calls handle unless the inbox knows the id, commits and acknowledges. The
// handler may publish to an outbox in tx. Consume outlasts outages of the broker and the database,
// and returns an error only for invalid arguments.
//
// Consume starts to take messages only when the database answers. When ctx ends, it returns the
// messages that it has not handled with basic.nack. So restarts do not use up a delivery limit.
//
// The id is the header x-deduplication-header, or the property message-id if that header is absent
// or empty. A message without an id is handled at least once, with a warning.
//
// If handle fails or panics, the transaction is rolled back and the message is tried again, as
// [outbox.Inbox.Handle] says. If that error wraps [outbox.ErrRefused], the message is rejected: the
// broker dead-letters it, or drops it if the queue has no dead-letter exchange.
//
// For more throughput and no order, call Consume in several goroutines.
func Consume[Tx any](ctx context.Context, inbox *outbox.Inbox[Tx], broker Broker, queue string,
	handle func(ctx context.Context, tx Tx, d amqp.Delivery) error,
) error {
	if err := broker.check(); err != nil {
		return err
	}
	if queue == "" || len(queue) > 255 {
		return errors.New("outboxamqp: the name of a queue must have 1 to 255 bytes")
	}
	var cleaner sync.WaitGroup
	defer cleaner.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cleaner.Go(func() { inbox.Clean(ctx) })

	log := inbox.Logger().With("queue", queue)
	warn := sync.OnceFunc(func() { log.Warn("outbox: messages without an id arrive, and may be handled twice") })
	failures := 0
	for turn := 0; inbox.AwaitDatabase(ctx) == nil; turn++ {
		err := consume(ctx, &broker, turn, queue, func(d amqp.Delivery) error {
			failures = 0
			id := idOf(&d)
			if id == "" {
				warn()
			}
			shown := d
			shown.Acknowledger = nil // a handler's own acknowledgement would come before the commit
			err := inbox.Handle(ctx, id, func(tx Tx) error { return handle(ctx, tx, shown) })
			switch {
			case err == nil:
				return d.Ack(false)
			case errors.Is(err, outbox.ErrRefused):
				return d.Reject(false)
			}
			return err
		})
		if ctx.Err() != nil {
			return nil
		}
		failures++
		log.Warn("outbox: the consumer was interrupted; will retry", "error", err)
		pause.AfterFailures(ctx, failures)
	}
	return nil
}

// consume passes the deliveries of one connection to each, until something fails.
func consume(ctx context.Context, broker *Broker, turn int, queue string, each func(amqp.Delivery) error) error {
	conn, err := broker.dial(ctx, turn)
	if err != nil {
		return err
	}
	defer conn.close()
	// The delay lets a consumer that has just started return its messages.
	started := context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, conn.abort) })
	defer started()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	closes := ch.NotifyClose(make(chan *amqp.Error, 1))
	if err := ch.Qos(int(cmp.Or(broker.Prefetch, defaultPrefetch)), 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, consumerTag, false, false, false, false, nil)
	if err != nil {
		return err
	}
	started() // a slow handler must still be able to acknowledge
	var unsettled uint64
	defer func() { giveBack(conn, ch, deliveries, unsettled) }()
	for err == nil {
		select {
		case d, open := <-deliveries:
			switch {
			case open:
				if err = each(d); err != nil {
					unsettled = d.DeliveryTag
				}
			case len(closes) > 0:
				err = <-closes
			default:
				err = errors.New("the broker has cancelled the consumer")
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// giveBack cancels the consumer and requeues its messages, which a plain close would count as
// failed deliveries. The tag last is that of a message that was taken from deliveries and not
// settled, or 0. After an error the broker requeues the messages by itself.
func giveBack(conn *connection, ch *amqp.Channel, deliveries <-chan amqp.Delivery, last uint64) {
	defer time.AfterFunc(stopTimeout, conn.abort).Stop()
	if ch.Cancel(consumerTag, false) != nil {
		return
	}
	for d := range deliveries {
		last = d.DeliveryTag
	}
	if last == 0 || ch.Nack(last, true, true) == nil {
		ch.Close() // the answer shows that the broker has taken all settlements
	}
}

// idOf returns the id by which Polylog's deduplication knows a message.
func idOf(d *amqp.Delivery) string {
	var id string
	switch header := d.Headers["x-deduplication-header"].(type) {
	case nil:
	case []byte:
		id = string(header)
	default:
		id = fmt.Sprint(header)
	}
	return cmp.Or(id, d.MessageId)
}
