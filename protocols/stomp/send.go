package stomp

import (
	"bytes"

	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// sending holds the state of a connection that sends. A SEND to the same destination as the
// previous one allocates nothing, except for its receipt and for long headers.
type sending struct {
	last       destination
	names      []byte // the last destination's exchange and key
	properties message.Properties
	headers    message.TableBuilder
	encoded    []byte
	message    message.Published
	route      exchange.Route
	order      amqpconn.Order
	queue      *sentQueue // the queue of the last SEND that had one

	// These fields count what was sent since the last read from the socket.
	sent      int64
	exchanges exchange.Tally
}

// encodedKept bounds the properties whose memory is kept for the next message.
const encodedKept = 4 << 10

func (c *connection) send(f *wire.Frame, r receipt) error {
	if err := c.AwaitPublishDelay(); err != nil {
		return err
	}
	if c.sending == nil {
		c.sending = &sending{route: exchange.Route{Publisher: c.Rights()}, order: amqpconn.Order{Barrier: &c.settler.Barrier}}
		if c.pulse == nil {
			c.pulse = c.StartPulse(amqpconn.RestEvery, nil, c.publisher.Rest)
		}
	}
	s := c.sending
	defer s.forgetMessage()
	tx, err := c.transactionOf(f)
	if err != nil {
		return err
	}
	if err = c.compose(f); err == nil {
		err = c.findRoute(f)
	}
	if err != nil {
		c.s.o.Queues.CountUnstored(topic.EndRefused, topic.Told, 1)
		return err
	}
	m, to := &s.message, &s.route
	c.Charge(quota.Produce, len(s.names)+len(m.Properties)+len(m.Body))
	s.sent++
	s.exchanges.AddRouted(c.s.o.Router, c.vhost, m, to)
	if tx != nil { // this routing only validates the message; the commit routes it again
		if !c.autoDeleted.has(s.last.key) {
			tx.noteQueue(f, s.last)
		}
		return c.sendIn(tx, m, r)
	}
	c.settler.AwaitFreedIDs(to)
	if c.requeues.NotePublish(to) && c.settler.AwaitRequeues() {
		c.requeues.NoteOrdered()
	}
	from, err := c.originOf(r)
	if err != nil {
		return err
	}
	from.queue = c.queueOf(f)
	err = c.publisher.Add(&s.order, m, to, from, r.wanted, c.Arrived)
	if len(to.Queues) == 0 && to.Version == nil {
		c.s.countUnroutable(1)
	}
	return err
}

// forgetMessage keeps an idle connection from holding on to a large message.
func (s *sending) forgetMessage() {
	s.message, s.route.Message, s.properties = message.Published{}, message.Published{}, message.Properties{}
	if cap(s.encoded) > encodedKept {
		s.encoded, s.headers = nil, message.TableBuilder{}
	}
}

func (c *connection) compose(f *wire.Frame) (err error) {
	s, p := c.sending, &c.sending.properties
	if text, _ := f.Get("destination"); len(text) == 0 || string(text) != s.last.text {
		to, err := destinationOf(f)
		if err != nil {
			return err
		}
		s.last = to
		s.names = append(append(s.names[:0], s.last.exchange...), s.last.key...)
	}
	if err := propertiesOf(f, p, &s.headers); err != nil {
		return err
	}
	if err := c.CheckProperties(p); err != nil {
		return err
	}
	if p.ReplyTo = withoutReplyPrefix(p.ReplyTo); bytes.HasPrefix(p.ReplyTo, []byte(tempPrefix)) {
		if p.ReplyTo, err = c.tempQueue(p.ReplyTo); err != nil {
			return err
		}
	}
	if s.encoded, err = p.AppendTo(s.encoded[:0]); err != nil {
		return err
	}
	split := len(s.last.exchange)
	s.message = message.Published{Exchange: s.names[:split], RoutingKey: s.names[split:], Properties: message.WithoutSections(s.encoded), Body: f.Body}
	return nil
}

// findRoute routes the message, and declares the queue of a /queue destination if it is missing.
func (c *connection) findRoute(f *wire.Frame) error {
	s := c.sending
	if err := c.route(); err != nil || s.last.prefix != queuePrefix {
		return err
	}
	if t := queueIn(&s.route, s.last.key); t != nil || c.autoDeleted.has(s.last.key) {
		c.noteUsed(t)
		return nil
	}
	d, err := declarationOf(f, s.last)
	if err == nil {
		err = c.declare(d)
	}
	if err == nil {
		err = c.route()
	}
	if err == nil {
		c.noteUsed(queueIn(&s.route, s.last.key))
	}
	return err
}

// queueIn returns the queue or Kafka topic of a name if a route leads to it, or nil. A topic that
// an MQTT device has created does not count: devices can read it until a declaration adopts it.
func queueIn(to *exchange.Route, name string) *topic.Topic {
	for _, t := range to.Queues {
		if t.Name == name && t.Implicit != topic.ImplicitMQTT {
			return t
		}
	}
	return nil
}

// sentQueue is the queue of a /queue destination, and how to declare it again. It is immutable.
type sentQueue struct {
	topic       *topic.Topic
	declaration queue.Declaration
}

// queueOf returns the queue of a routed SEND if another node may have deleted it, or else nil.
// The commit finds that out, so that the reader need not ask the cluster first.
func (c *connection) queueOf(f *wire.Frame) *sentQueue {
	s := c.sending
	if s.last.prefix != queuePrefix || !c.s.o.Store.IsFollowing() {
		return nil
	}
	t, d := queueIn(&s.route, s.last.key), redeclarationOf(f, s.last)
	if t == nil || t.AutoDelete { // the queue is already gone, or must not be recreated
		return nil
	}
	if s.queue == nil || s.queue.topic != t || !isSameDeclaration(&s.queue.declaration, &d) {
		s.queue, c.hasOwn = &sentQueue{t, d}, c.hasOwn || d.Exclusive
	}
	return s.queue
}

// route routes the message. The route keeps its version only if it may be outdated, in which case
// the commit must check it.
func (c *connection) route() error {
	o, m, to := &c.s.o, &c.sending.message, &c.sending.route
	err := o.Router.Route(c.vhost, m, to)
	if o.Store.IsFollowing() {
		if err == nil && !to.Missed {
			return nil
		}
		// Another node may have just told the client that the exchange or the queue exists.
		if err := o.Router.CatchUp(c.Waits); err != nil {
			return err
		}
		err = o.Router.Route(c.vhost, m, to)
	}
	to.Version = nil
	return err
}

func (c *connection) flushCounts() {
	if s := c.sending; s != nil && s.sent > 0 {
		c.s.counts.published.Add(s.sent)
		s.sent = 0
		s.exchanges.Flush(c.s.o.Router, c.vhost)
	}
}

func (s *Server) countUnroutable(n int64) {
	if n > 0 {
		s.counts.unroutable.Add(n)
		s.o.Queues.CountUnstored(topic.EndUnroutable, topic.Dropped, n)
	}
}
