package rabbitmq

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/feed"
)

// rabbitMQLacks lists the data of a Polylog source that this import does not copy.
const rabbitMQLacks = "topics other than queues and streams, and their bindings; groups' offsets, and the records that queues keep for them; " +
	"what `polylog topic set` has changed; delayed messages and retries; schemas; MQTT sessions and retained messages"

// checkForPolylog warns if the source is Polylog. It also lists as skipped the objects that only
// the source's list of queues reveals.
func (r *RabbitMQ) checkForPolylog(ctx context.Context) error {
	if r.source.Product != polylog {
		return nil
	}
	r.WarnOfPolylog(rabbitMQLacks)
	if r.ReadBy == ReadBy091 {
		r.WarnOnce("a message that was published by AMQP 1.0 is imported in its 0-9-1 form, unless you pass -read-by %s", ReadByBoth)
	}
	facts, err := r.listQueues(ctx, "")
	if err != nil {
		return err
	}
	for key, f := range facts {
		q := &rabbitQueue{vhost: f.Vhost, name: f.Name}
		if !r.Vhosts.Matches(f.Vhost) || !r.Queues.Matches(f.Name) || feed.IsName(f.Name) {
			continue
		}
		if f.Type == "stream" && !r.defined[key] { // the list shows each topic as a stream
			r.Leave(importapi.Object("topic", f.Name, f.Vhost), errors.New("this import copies neither topics nor their bindings"))
		}
		if f.Polylog.Delayed > 0 {
			r.Leave("the retries of "+q.object(), fmt.Errorf("%d messages are still delayed at the source", f.Polylog.Delayed))
		}
		if f.Type != "stream" && f.Polylog.AckPolicy != "delete" {
			r.Leave("the acknowledged records of "+q.object(), errors.New("AMQP does not show them, nor the offsets of their groups"))
		}
	}
	for _, q := range r.queues {
		if f, known := facts[[2]string{q.vhost, q.name}]; known {
			r.noteBlockers(q, f)
		}
	}
	return nil
}

// noteBlockers records what keeps a queue's messages from an AMQP consumer, which AMQP itself does
// not reveal.
func (r *RabbitMQ) noteBlockers(q *rabbitQueue, f queueFacts) {
	if group := f.Polylog.MovedTo; group != "" {
		q.withheld = fmt.Errorf("it is moved to the group %q at the source; `polylog move` gives it back to AMQP there", group)
	} else if f.Polylog.Paused {
		q.withheld = errors.New("it is paused at the source; run `polylog queue resume` there")
	}
	if f.Polylog.OpenTransaction == nil {
		r.WarnOnce("the source's release does not report open Kafka transactions, and the messages behind one are NOT imported; " +
			"make sure that its metric polylog_transactions_open is 0")
	}
	if f.hasOpenTransaction() {
		r.WarnOnce("%v has an open Kafka transaction at the source; the messages in and behind it can be imported only after it ends", q)
	}
}

func (f queueFacts) hasOpenTransaction() bool {
	return f.Polylog.OpenTransaction != nil && *f.Polylog.OpenTransaction
}

var errHeldUp = errors.New("an open Kafka transaction has held up its messages at the source; run this command again when that has ended")

// leaveHeldUp skips the queues and streams that only look empty, because their lengths exclude the
// messages in and behind an open transaction.
func (r *RabbitMQ) leaveHeldUp(ctx context.Context) error {
	if r.source.Product != polylog {
		return nil
	}
	var all []queueFacts
	if err := r.ask(ctx, "queues", &all); err != nil {
		return fmt.Errorf("nothing was finished: %w", err)
	}
	isHeldUp := map[[2]string]bool{}
	for _, f := range all {
		isHeldUp[[2]string{f.Vhost, f.Name}] = f.hasOpenTransaction()
	}
	for _, q := range r.open() {
		if isHeldUp[[2]string{q.vhost, q.name}] {
			r.leaveQueue(q, errHeldUp)
		}
	}
	return nil
}
