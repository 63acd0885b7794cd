package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// This file has what scenarios do with Polylog's queues.

func openChannel(b *harness.Broker) (_ *amqp.Channel, end func() error, _ error) {
	conn, err := amqp.Dial("amqp://guest:guest@" + b.AMQP)
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return ch, conn.Close, nil
}

// getAll returns a condition that holds once a queue has had exactly so many messages, and each was
// right for its place.
func getAll(ch *amqp.Channel, queue string, count int, isRight func(int, amqp.Delivery) bool) func() error {
	next := 0
	return func() error {
		for ; ; next++ {
			switch d, found, err := ch.Get(queue, true); {
			case err != nil:
				return err
			case !found && next < count:
				return fmt.Errorf("%d of %d messages have arrived", next, count)
			case !found:
				return nil
			case next == count || !isRight(next, d):
				return fmt.Errorf("%w: message %d of %s is %q with user-id %q and %v", errWrong, next, queue, d.Body, d.UserId, d.Headers)
			}
		}
	}
}

// warnsOf returns a condition on whether a queue has the warning of consumers without a group.
func warnsOf(ctx context.Context, b *harness.Broker, queue string, want bool) func() error {
	return func() error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://guest:guest@"+b.HTTP+"/api/polylog/topics/%2F/"+queue, nil)
		if err != nil {
			return err
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close() // it was read
		var shown struct{ Groupless []string }
		err = json.NewDecoder(res.Body).Decode(&shown)
		if err == nil && (res.StatusCode != http.StatusOK || len(shown.Groupless) > 0 != want) {
			err = fmt.Errorf("%s: the consumers without a group are %q", res.Status, shown.Groupless)
		}
		return err
	}
}
