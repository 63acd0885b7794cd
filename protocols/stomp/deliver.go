package stomp

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// subscription is the sink of a queue's messages. Each has its own ledger, because the ack mode
// "client" settles the earlier messages of one subscription. Its plain fields do not change once
// its queue knows it.
type subscription struct {
	amqpconn.Consumer
	ledger amqpconn.Ledger

	c      *connection
	key    subscriptionKey
	serial uint64
	mode   ackMode
	source *queue.Queue
	origin message.Origin // the part that is the same for all deliveries

	isOfTopic, hasSlashes bool // properties of the subscription's destination

	needs   access.Right                     // the permission that it needs on the source, or on ownName
	ownName string                           // for a feed's reader, the name that its own queue would have had
	binding atomic.Pointer[exchange.Binding] // set if it subscribes to an exchange

	size atomic.Int64 // moving average of its frame sizes

	refusals atomic.Int64 // how many times Reserve has granted no credit

	// These fields belong to the reader.
	hasEnded bool   // ended by UNSUBSCRIBE
	unwatch  func() // nil unless it watches its binding
}

const (
	sizeAtFirst = 4 << 10 // the assumed size of a frame, until one was measured
	headAbout   = 256     // typical size of a frame without its body
)

func (c *connection) newSubscription(req *request, q *queue.Queue) *subscription {
	c.serial++
	t := q.Topic()
	sub := &subscription{
		c: c, key: req.key, serial: c.serial, mode: req.mode, source: q, isOfTopic: req.from.prefix == topicPrefix, hasSlashes: req.from.hasSlashes,
		origin: message.Origin{Topic: t.Name, Retained: !t.IsQueue(), Counted: q.Counted(), Exclusive: t.Owner != ""},
	}
	sub.NoAck, sub.Limit = req.mode == ackAuto, req.prefetch
	sub.ledger.Init(c.s.o.Limits.UnackedMax)
	sub.ledger.Holder = c.holder
	sub.size.Store(sizeAtFirst)
	return sub
}

func bySerial(a, b *subscription) int { return cmp.Compare(a.serial, b.serial) }

func (sub *subscription) count(delta int64) {
	sub.c.s.counts.subscriptions.Add(delta)
	if sub.ownName != "" {
		sub.c.s.counts.feedSubscriptions.Add(delta)
	}
}

// IsClosing reports whether the subscription or its connection is ending.
func (sub *subscription) IsClosing() bool { return sub.ledger.IsClosedTo(&sub.Consumer) }

// allow returns an error unless the client has the permissions for the subscription.
func (sub *subscription) allow() error {
	p, resource := sub.c.Rights(), access.Topic(sub.source.Topic())
	if sub.ownName != "" {
		resource = access.QueueNamed(sub.ownName)
	}
	err := p.Allow(sub.needs, resource)
	if b := sub.binding.Load(); b != nil && err == nil {
		err = sub.c.s.o.Router.AllowReading(p, *b)
	}
	return err
}

// isAllowed is like allow, but neither waits nor logs. It is safe for concurrent use.
func (sub *subscription) isAllowed() bool {
	p := sub.c.Rights()
	if b := sub.binding.Load(); b != nil && !sub.c.s.o.Router.MayRead(p, *b) {
		return false
	}
	if sub.ownName != "" {
		return p.May(sub.needs, access.QueueNamed(sub.ownName))
	}
	return p.MayUse(sub.needs, sub.source.Topic())
}

// RecheckConsumers implements amqpconn.Dialect.
func (c *connection) RecheckConsumers() error {
	for _, sub := range c.subscriptions {
		if err := sub.allow(); err != nil {
			return sub.ended(explain(err))
		}
		sub.Wake() // the subscription may have been refused credit while it lacked the permission
	}
	return nil
}

// Reserve reserves credit for messages, up to the space in the writer.
func (sub *subscription) Reserve(n int) int {
	n = sub.reserve(n)
	if n == 0 {
		sub.refusals.Add(1)
	}
	return n
}

func (sub *subscription) reserve(n int) int {
	if !sub.isAllowed() { // the reader may be too busy to end the connection
		sub.c.RightsChanged()
		return 0
	}
	portion := sub.c.Portion(&sub.Consumer, int(sub.size.Load()))
	if portion == 0 {
		return 0
	}
	return sub.ledger.Reserve(&sub.Consumer, min(n, portion))
}

// Release returns unused credit.
func (sub *subscription) Release(n int) { sub.ledger.Release(&sub.Consumer, n) }

// renderer is the memory for turning records into frames. Subscriptions share a few, so that an
// idle subscription holds none.
type renderer struct {
	converter  message.Converter
	delivered  message.Delivered
	properties message.Properties
	text       []byte
}

var renderers = sync.Pool{New: func() any { return new(renderer) }}

// rendererKept is the delivery size above which a renderer is not reused.
const rendererKept = 1 << 20

// Deliver writes messages to the client. Each is in the ledger before its first byte is written.
func (sub *subscription) Deliver(ds []queue.Delivery) int {
	c := sub.c
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.silent {
		sub.Release(len(ds))
		return 0
	}
	tag, ok := sub.ledger.Enter(&sub.Consumer, ds)
	if !ok {
		return 0
	}
	estimate := 0
	for i := range ds {
		estimate += headAbout + len(ds[i].Record.Value)
	}
	r := renderers.Get().(*renderer)
	b := c.out.BeginFor(estimate)
	before := len(b)
	for i := range ds {
		b = sub.appendMessage(b, r, &ds[i], tag+uint64(i))
	}
	written := len(b) - before
	c.out.End(b)
	if written <= rendererKept {
		r.delivered, r.properties = message.Delivered{}, message.Properties{} // they point into the queue's buffer
		renderers.Put(r)
	}
	size := int64(written / len(ds))
	sub.size.Store(max(size, (3*sub.size.Load()+size)/4))
	c.Meter.Charge(quota.Fetch, float64(written))
	c.s.counts.delivered.Add(int64(len(ds)))
	if sub.NoAck {
		sub.source.CountDeliveries(topic.DeliveredNoAck, ds)
	} else {
		sub.source.CountDeliveries(topic.Delivered, ds)
	}
	return len(ds)
}

// appendMessage appends a MESSAGE. The frame's own headers come first, because the first header of
// a name counts.
func (sub *subscription) appendMessage(b []byte, r *renderer, d *queue.Delivery, tag uint64) []byte {
	c, v, m, start := sub.c, sub.c.encoder.Version, &r.delivered, len(b)
	if err := r.converter.ToAMQP(d.Record, d.Timestamp, d.Origin(sub.origin), m); err != nil {
		panic("stomp: a queue's name is not a valid routing key: " + err.Error()) // names are valid routing keys, because they arrived as such or Kafka limits them
	}
	b = c.encoder.Begin(b, wire.Message)
	if sub.key.kind != byDestination {
		b = wire.AppendHeader(b, v, "subscription", sub.key.name)
	}
	r.text = appendDestination(r.text[:0], m.Exchange, m.RoutingKey, sub.hasSlashes)
	b = wire.AppendHeader(b, v, "destination", r.text)
	r.text = c.appendMessageID(r.text[:0], sub.serial, tag)
	b = append(append(append(b, "message-id:"...), r.text...), '\n')
	if !sub.NoAck && v == wire.V12 {
		b = append(append(append(b, "ack:"...), r.text...), '\n')
	}
	b = append(strconv.AppendBool(append(b, "redelivered:"...), d.Redelivered), '\n')
	b = wire.AppendLength(b, len(m.Body))
	if sub.origin.Streamed {
		b = append(strconv.AppendInt(append(b, message.HeaderStreamOffset+":"...), d.Offset, 10), '\n')
		b = append(strconv.AppendInt(append(b, message.HeaderPartition+":"...), int64(d.Partition), 10), '\n')
	}
	if r.properties.Parse(m.Properties) == nil { // the converter produces only valid properties
		b = r.appendProperties(b, v, sub.origin.Streamed, sub.key.kind == byTempQueue)
	}
	return c.encoder.End(b, start, m.Body)
}

// EndsWhenOvertaken makes the queue view cancel a stream's reader that would skip deleted records.
func (sub *subscription) EndsWhenOvertaken() {}

// Cancelled ends the connection, because STOMP cannot end one subscription.
func (sub *subscription) Cancelled(reason string) {
	c := sub.c
	c.Post(func() error {
		if c.subscriptions[sub.key] != sub {
			return nil
		}
		return sub.ended(refuse(cancelled, "subscription '%s' has ended: %s", sub.key.name, reason))
	})
}

// Failed ends a subscription that has encountered corruption in the log.
func (sub *subscription) Failed(err error) {
	sub.Cancelled("the broker's log is damaged: " + err.Error())
}

// ended names the subscription in the refusal that ends it.
func (sub *subscription) ended(why *refusal) *refusal {
	r := *why
	r.subscription, r.blameless = &sub.key.name, true
	return &r
}

// timedOut ends a connection whose message was requeued after its queue's consumer timeout.
func (c *connection) timedOut(q *queue.Queue, _ *queue.Consumer) {
	c.Post(func() error {
		return refuseAs(preconditionFailed,
			fmt.Sprintf("a message of queue '%s' was not acknowledged within the queue's consumer timeout", q.Topic().Name))
	})
}

// describe shows the connection to operators as one channel. Any goroutine may call it.
func (c *connection) describe() []stream.Channel {
	c.listing.Lock()
	all := slices.SortedFunc(maps.Values(c.subscriptions), bySerial)
	c.listing.Unlock()
	ch := stream.Channel{Number: 1}
	for _, sub := range all {
		about, unsettled := sub.Queue.Load().Describe(), sub.ledger.Unsettled()
		ch.Unacknowledged += unsettled
		ch.Consumers = append(ch.Consumers, stream.Consumer{
			Tag: sub.key.name, Queue: sub.origin.Topic, NoAck: sub.NoAck, Prefetch: sub.Limit, Unacknowledged: unsettled,
			SingleActive: about.SingleActive, Waiting: about.Waiting, Timeout: about.Timeout, Arguments: about.Arguments.Bytes(),
		})
	}
	return []stream.Channel{ch}
}
