package history

import (
	"context"
	"errors"
	"fmt"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"
)

// probeQueue takes the writes that show whether a node has resumed.
const probeQueue = "probe"

// setUp declares all that the clients need, and starts them.
func (w *world) setUp() {
	for _, f := range w.flows {
		if f.has("schema") {
			w.mustCommand("schema", "add", f.name+"-value", "-", "-type", "json")
		}
		if !f.isQueue {
			w.createTopic(f)
		}
	}
	w.must(within(patience, func(ctx context.Context) error {
		ch, err := w.operator(ctx).channel()
		if err != nil {
			return err
		}
		return w.declare(ch)
	}))
	w.mustCommand("topic", "create", everyFlow, "route.exchange="+everyFlow)
	if slices.ContainsFunc(w.clients, func(c *client) bool { return c.user == restricted }) || w.script.has("grant") {
		w.mustCommand("user", "add", fmt.Sprint("-no-password=", w.script.has("external")), restricted)
		w.must(w.setRights())
	}
	for _, c := range w.clients {
		if c.kind.prepare != nil {
			c.kind.prepare(c)
		}
	}
	w.awaitEqual()
	for _, c := range w.clients {
		w.start(c)
	}
	for _, f := range w.flows {
		if f.hasDeadLetters() {
			c := w.newClient("read", f, "dead", readers["amqp"])
			c.from = f.deadQueue()
			w.start(c)
		}
	}
}

// operator returns a visit that belongs to no flow.
func (w *world) operator(ctx context.Context) *visit {
	return w.newClient("write", &flow{name: probeQueue}, "operator", clientKind{}).newVisit(ctx)
}

func (w *world) start(c *client) {
	if c.reader == nil {
		w.writers.Go(func() { c.run(w.writing) })
	} else {
		w.readers.Go(func() { c.run(w.reading) })
	}
}

func (w *world) createTopic(f *flow) {
	args, settings := []string{"topic", "create", f.name, "mqtt.topic=true"}, f.declaration()
	for _, key := range names(settings) {
		if key == "x-partitions" {
			args = append(args, "-partitions", fmt.Sprint(settings[key]))
		} else {
			args = append(args, fmt.Sprint(key, "=", settings[key]))
		}
	}
	w.mustCommand(args...)
}

func (w *world) declare(ch *amqp.Channel) (err error) {
	queue := func(name string, args amqp.Table) {
		if _, refusal := ch.QueueDeclare(name, true, false, false, false, args); err == nil {
			err = refusal
		}
	}
	err = errors.Join(
		ch.ExchangeDeclare(everyFlow, "fanout", true, false, false, false, nil),
		ch.ExchangeDeclare(delayedExchange, "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}),
	)
	queue(probeQueue, nil)
	for _, f := range w.flows {
		if f.isQueue {
			queue(f.name, f.declaration())
		}
		if f.hasDeadLetters() {
			queue(f.deadQueue(), nil)
		}
		if err == nil && f.isQueue {
			err = errors.Join(w.obstruct(ch, f), ch.QueueBind(f.name, f.boundKey(), "amq.topic", false, f.bindingArguments()),
				ch.QueueBind(f.name, f.ownKey(), "amq.topic", false, nil))
		}
		for _, b := range [][2]string{{everyFlow, ""}, {delayedExchange, f.name}, {delayedExchange, everyFlow}} {
			if err == nil {
				err = ch.QueueBind(f.name, b[1], b[0], false, nil)
			}
		}
	}
	return err
}
