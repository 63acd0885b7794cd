package amqp

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/queueinfo"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func (ch *channel) classQueue(id wire.MethodID, args []byte) error {
	switch id {
	case wire.QueueDeclareID:
		var m wire.QueueDeclare
		if err := m.Decode(args); err != nil {
			return err
		}
		return ch.declare(&m)
	case wire.QueuePurgeID:
		var m wire.QueuePurge
		if err := m.Decode(args); err != nil {
			return err
		}
		return ch.purge(&m)
	case wire.QueueDeleteID:
		var m wire.QueueDelete
		if err := m.Decode(args); err != nil {
			return err
		}
		return ch.deleteQueue(&m)
	case wire.QueueBindID:
		var m wire.QueueBind
		if err := m.Decode(args); err != nil {
			return err
		}
		change := bindingChange{id, ch.c.s.o.Router.Bind, m.NoWait, &wire.QueueBindOk{}}
		return ch.bindQueue(change, m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	case wire.QueueUnbindID:
		var m wire.QueueUnbind
		if err := m.Decode(args); err != nil {
			return err
		}
		change := bindingChange{id, ch.c.s.o.Router.Unbind, false, &wire.QueueUnbindOk{}}
		return ch.bindQueue(change, m.Queue, m.Exchange, m.RoutingKey, m.Arguments)
	}
	return ch.unknown(id)
}

// bindQueue binds or unbinds a queue. If both name and key are empty, both default to the queue
// that was declared last (1.7.2.3).
func (ch *channel) bindQueue(change bindingChange, name, source, key, arguments []byte) (err error) {
	b := exchange.Binding{Source: string(source), Key: string(key)}
	if b.Source == "" {
		return &exchange.ReservedError{}
	}
	if b.Destination, err = ch.queueName(name); err != nil {
		return err
	}
	if len(name) == 0 && len(key) == 0 {
		b.Key = b.Destination
	}
	// Find refuses another connection's exclusive queue. The router decides about a missing one.
	_, err = ch.c.s.o.Queues.Find(ch.c.vhost, b.Destination, ch.c.owner)
	if err != nil && !errtype.Is[*topic.UnknownError](err) {
		return err
	}
	return ch.changeBinding(change, b, arguments)
}

// queueName returns the queue that a method refers to. An empty name means the channel's last
// declared queue (1.7.2.1).
func (ch *channel) queueName(name []byte) (string, error) {
	if len(name) > 0 {
		return string(name), nil
	}
	if ch.lastQueue == "" {
		return "", raise(wire.NotFound, "no previously declared queue")
	}
	return ch.lastQueue, nil
}

// drawName generates a unique random name.
func drawName(prefix string) string {
	var b [16]byte
	rand.Read(b[:]) // crypto/rand does not fail
	return prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

func (ch *channel) declare(m *wire.QueueDeclare) error {
	c := ch.c
	args, _, err := message.ParseTable(m.Arguments)
	if err != nil {
		return err
	}
	if isReplyName(string(m.Queue)) {
		return ch.probeReplyName(m)
	}
	d := queue.Declaration{
		Namespace: c.vhost, Name: string(m.Queue), Passive: m.Passive, Durable: m.Durable,
		Exclusive: m.Exclusive, AutoDelete: m.AutoDelete, Arguments: args.Clone(), Owner: c.owner, Topics: &c.declared,
	}
	if d.Name == "" && m.Passive {
		if d.Name, err = ch.queueName(nil); err != nil {
			return err
		}
	}
	if d.Name == "" {
		d.Name, d.ServerNamed = drawName("amq.gen-"), true
	}
	if err := cmp.Or(c.settled(), c.s.o.Queues.AllowDeclare(c.Rights(), &d)); err != nil {
		return err
	}
	c.hasOwn = c.hasOwn || m.Exclusive && !m.Passive
	ch.lastQueue = d.Name // a failure closes the channel
	return ch.perform(wire.QueueDeclareID, m.NoWait, func() (wire.Method, error) {
		st, err := c.s.o.Queues.Declare(c.Waits, d)
		if _, wantsInfo := d.Arguments.Get(queueinfo.Argument); wantsInfo && d.Passive && err == nil {
			st.Name, err = c.queueInfo(d.Name)
		}
		return &wire.QueueDeclareOk{
			Queue: []byte(st.Name), MessageCount: clamp(st.Ready), ConsumerCount: clamp(st.Consumers),
		}, err
	})
}

func (c *connection) queueInfo(name string) (string, error) {
	q, err := c.s.o.Queues.Find(c.vhost, name, c.owner)
	if err != nil {
		return "", err
	}
	info, err := json.Marshal(queueinfo.Response{IsStream: q.Streams(message.Table{}), Partitions: len(q.Topic().Grown().Shards)})
	return string(info), err
}

// clamp limits a count to the 32 bits that it has on the wire.
func clamp(n int64) uint32 { return uint32(min(max(n, 0), 1<<32-1)) }

func (ch *channel) purge(m *wire.QueuePurge) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	if err := cmp.Or(ch.c.settled(), ch.c.s.o.Queues.Allow(ch.c.Rights(), access.Take, name)); err != nil {
		return err
	}
	return ch.perform(wire.QueuePurgeID, m.NoWait, func() (wire.Method, error) {
		n, err := ch.c.s.o.Queues.Purge(ch.c.Waits, ch.c.vhost, name, ch.c.owner)
		return &wire.QueuePurgeOk{MessageCount: clamp(n)}, err
	})
}

func (ch *channel) deleteQueue(m *wire.QueueDelete) error {
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	if err := cmp.Or(ch.c.settled(), ch.c.s.o.Queues.Allow(ch.c.Rights(), access.Delete, name)); err != nil {
		return err
	}
	return ch.perform(wire.QueueDeleteID, m.NoWait, func() (wire.Method, error) {
		n, err := ch.c.s.o.Queues.Delete(ch.c.Waits, ch.c.vhost, name, ch.c.owner, m.IfUnused, m.IfEmpty)
		return &wire.QueueDeleteOk{MessageCount: clamp(n)}, err
	})
}
