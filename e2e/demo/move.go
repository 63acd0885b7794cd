package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/shop"
)

// eachSide is how many messages a side handles before the queue moves on.
const eachSide = 100 * shop.Customers

// moveUnderLoad hands a queue from its AMQP worker to a Kafka group and back, while orders arrive.
func (s *scene) moveUnderLoad(ctx context.Context) error {
	if s.http == "" {
		return nil // the commands of a broker that runs already are not ours to call
	}
	s.headline("Move a queue from its AMQP worker to a Kafka group and back, while orders arrive")
	args := amqp.Table{"x-partitions": 2, "x-record-key-from": "header:customer"}
	if _, err := s.ch.QueueDeclare("checkout", true, false, false, false, args); err != nil {
		return err
	}
	var orders shop.Flow
	var billing shop.Tally
	defer shop.StartWorker(shop.Nodes{s.amqp}, "checkout", &billing)()
	stopOrders := orders.Start(shop.Publisher(shop.Nodes{s.amqp}, "", "checkout"))
	defer stopOrders()
	byWorker := func() int64 { return billing.Counts().ByAMQP }
	if err := errors.Join(awaitSide(byWorker), s.polylog(ctx, "move checkout -to-group billing")); err != nil {
		return err
	}
	stopMember, err := shop.StartMember(shop.Nodes{s.kafka}, "billing", "checkout", &billing)
	if err != nil {
		return err
	}
	err = awaitSide(func() int64 { return billing.Counts().ByKafka })
	stopMember()
	if err := errors.Join(err, s.polylog(ctx, "move checkout -from-group billing"), awaitSide(byWorker)); err != nil {
		return err
	}
	stopOrders()
	missing := harness.Await(settleLimit, "all orders", func() error { return billing.Missing(0, orders.Rounds()) })
	c := billing.Counts()
	s.fact("handled by the worker, by the group", fmt.Sprintf("%d, %d", c.ByAMQP, c.ByKafka))
	s.number("together, as many as were confirmed", c.ByAMQP+c.ByKafka, orders.Rounds()*shop.Customers)
	s.check("no order is missing", missing == nil)
	s.number("handled twice", c.Twice, 0)
	s.number("out of their customer's order", c.OutOfOrder, 0)
	return nil
}

// awaitSide waits until one side has handled eachSide more messages.
func awaitSide(handled func() int64) error {
	want := handled() + eachSide
	return harness.Await(2*settleLimit, "orders to be handled", func() error {
		if n := handled(); n < want {
			return fmt.Errorf("%d of %d are", n, want)
		}
		return nil
	})
}

// polylog runs a command against the broker, and shows it with its output.
func (s *scene) polylog(ctx context.Context, line string) error {
	binary, err := harness.Binary()
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, binary, append(strings.Fields(line), "-http", s.http, "-secret", s.secret)...).CombinedOutput()
	fmt.Fprintf(s.out, "     $ polylog %s\n", line)
	for said := range strings.Lines(string(out)) {
		fmt.Fprint(s.out, "     ", said)
	}
	return err
}
