package stomp

import (
	"context"
	"time"

	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The publisher's goroutine writes the receipt of a SEND, so that the reader continues meanwhile.
// The reader writes the other receipts before it next reads from the socket, so that they share a
// sync. Each side waits for the other's earlier receipts, which keeps all in the order of their
// frames.

type receipt struct {
	id     string
	wanted bool
}

func (c *connection) appendReceipt(b []byte, id string) []byte {
	start := len(b)
	b = wire.AppendHeader(c.encoder.Begin(b, wire.Receipt), c.encoder.Version, "receipt-id", id)
	return c.encoder.End(b, start, nil)
}

// owe records the receipt of a frame that the reader has handled.
func (c *connection) owe(r receipt) {
	if r.wanted {
		c.due = append(c.due, r.id)
	}
}

func (c *connection) writeDueReceipts() error {
	if len(c.due) == 0 {
		return nil
	}
	return c.sync()
}

// sync waits until all frames so far are on the disk, and writes their receipts. It blocks while
// the output is backed up, so that no further frame is read from a client that does not read.
func (c *connection) sync() error {
	due := c.due
	c.due = nil
	err := c.settled()
	if err == nil && c.unsynced {
		err = c.MakeDurable()
	}
	if r := c.untold.Load(); r != nil && err == nil && len(due) > 0 {
		err = r
	}
	if err != nil {
		r := *explain(err)
		if len(due) > 0 && !r.isEarlier {
			r.receipt, r.isEarlier = &due[0], true
		}
		return &r
	}
	c.unsynced = false
	c.write(func(b []byte) []byte {
		for _, id := range due {
			b = c.appendReceipt(b, id)
		}
		return b
	})
	return c.out.Await()
}

// settled waits until the connection's messages and acknowledgements so far are ordered.
func (c *connection) settled() error {
	err := c.publisher.Flush()
	if r := c.failure.Load(); r != nil {
		return r
	}
	if err != nil {
		return err
	}
	return c.settler.Flush()
}

// origin is what the publisher remembers of a SEND.
type origin struct {
	receipt string
	queue   *sentQueue // nil unless the commit must check that the queue exists
	// followsUnsynced means that earlier frames may not be on disk. The message's own commit does not
	// ensure that if the message has no queue.
	followsUnsynced bool
	// followsHeld says that earlier ACKs wait for earlier messages. If the reader waited for those
	// ACKs, each message would need its own fsync.
	followsHeld bool
	isInvalid   bool // the message was invalid under the bindings at its commit
}

// originOf prepares the receipt of a SEND, if it wants one.
func (c *connection) originOf(r receipt) (from origin, err error) {
	if failure := c.failure.Load(); failure != nil {
		return from, failure
	}
	if r.wanted {
		err = c.writeDueReceipts()
		from = origin{receipt: r.id, followsUnsynced: c.unsynced, followsHeld: c.unsynced && c.settler.Barrier.IsHolding()}
		if err == nil && c.unsynced && !from.followsHeld {
			err = c.settler.Flush()
		}
		if err == nil {
			err = c.out.Await()
		}
	}
	c.unsynced = !r.wanted
	return from, err
}

// confirmer is the connection as its publisher's goroutines see it.
type confirmer connection

type outcome = amqpconn.PublishResult[origin]

// Committed writes the receipts of stored messages, up to the first message that has failed.
func (f *confirmer) Committed(all []outcome, waited time.Duration, commitErr error) error {
	c, err := (*connection)(f), commitErr
	var unroutable int
	var needsFlush, needsSync, hasNews bool
	for i := range all {
		if all[i].Unroutable {
			unroutable++
		}
		needsFlush = needsFlush || all[i].From.followsHeld
		needsSync = needsSync || all[i].From.followsUnsynced
		hasNews = hasNews || all[i].Wanted || all[i].Refusal != nil
	}
	c.s.countUnroutable(int64(unroutable))
	if err == nil && needsFlush {
		err = c.settler.FlushReleased()
	}
	if err == nil && needsSync {
		err = c.MakeDurable()
	}
	switch {
	case err != nil:
		c.s.o.Queues.CountUnstored(topic.EndRefused, topic.Told, int64(len(all)))
		f.fail(firstWanted(all), err)
	case hasNews && c.failure.Load() == nil:
		if refused := f.confirm(all, waited); refused != nil {
			f.fail(refused, refused.Refusal)
		}
	}
	return commitErr
}

func firstWanted(all []outcome) *outcome {
	for i := range all {
		if all[i].Wanted {
			return &all[i]
		}
	}
	return &all[0]
}

// confirm writes receipts, and returns the message that was refused instead, if any.
func (f *confirmer) confirm(all []outcome, waited time.Duration) (refused *outcome) {
	c, n := (*connection)(f), 0
	c.write(func(b []byte) []byte {
		for i := 0; i < len(all) && refused == nil; i++ {
			switch o, untold := &all[i], c.untold.Load(); {
			case o.Refusal != nil && (o.Wanted || o.From.isInvalid):
				refused = o
			case o.Refusal != nil && untold == nil:
				c.untold.Store(refuseAs(preconditionFailed, "an earlier message without a receipt was refused: "+o.Refusal.Error()))
			case !o.Wanted:
			case untold != nil:
				o.Refusal, refused = untold, o
			default:
				b, n = c.appendReceipt(b, o.From.receipt), n+1
			}
		}
		return b
	})
	c.s.counts.confirmed.Add(int64(n))
	c.s.counts.confirmTimes.Add(waited, n)
	return refused
}

// fail ends the connection for a message that was not stored. STOMP has no other way to say so.
func (f *confirmer) fail(o *outcome, why error) {
	r := *explain(why)
	r.isEarlier = true
	if o.Wanted {
		r.receipt = new(o.From.receipt)
	}
	if f.failure.CompareAndSwap(nil, &r) {
		f.settler.Barrier.Drop(&r)
		f.Post(func() error { return &r })
	}
}

// Declared implements amqpconn.Declaring.
func (f *confirmer) Declared(o *outcome) *topic.Topic {
	if o.From.queue == nil {
		return nil
	}
	return o.From.queue.topic
}

func (*confirmer) Returns(origin, bool) bool { return false }

// Reroute routes a message by the current bindings, and declares its /queue if that was deleted.
func (f *confirmer) Reroute(o *outcome, m *message.Published, to *exchange.Route) error {
	to.Publisher = f.Rights()
	err := f.s.o.Router.Route(f.vhost, m, to)
	if q := o.From.queue; err == nil && q != nil && queueIn(to, q.declaration.Name) == nil {
		// The message is stored even if its client has left.
		if err = (*connection)(f).declareWithin(context.WithoutCancel(f.Waits), q.declaration); err == nil {
			err = f.s.o.Router.Route(f.vhost, m, to)
		}
	}
	o.Unroutable = err == nil && len(to.Queues) == 0
	return err
}

// Refused marks a message that was accepted based on outdated bindings. Committed ends the
// connection for it, after the receipts of the earlier messages.
func (f *confirmer) Refused(o *outcome, why error) error {
	o.Refusal, o.From.isInvalid = why, true
	return nil
}
