package mqtt

import (
	"bytes"
	"errors"
	"sync"

	"github.com/polylog-broker/polylog/internal/turnstile"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/protocols/mqtt/mqttprops"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

// propertiesMax bounds the properties of a PUBLISH. A decoded user property can take ten times the
// memory of an encoded one.
const propertiesMax = 512 << 10

const (
	aliasesMax = 64 // topic aliases in each direction
	// usualTopicBytes is the longest topic whose alias is kept without asking the memory budget.
	usualTopicBytes = 256
	batchMax        = 1024 // packets in one transaction
)

// batch holds the PUBLISH and PUBREL packets of one read. They point into the read buffer.
type batch struct {
	packets []session.Incoming
	user    []record.RecordHeader
	// acks wait for the packets before them. A worker publishes its result and then acknowledges the
	// job, so an acknowledgement that overtook a refused result could lose both.
	acks []heldAck
}

// heldAck is a PUBACK, PUBREC or PUBCOMP with the number of the batch's packets that precede it.
type heldAck struct {
	after     int
	kind      wire.Type
	id        uint16
	isRefusal bool
}

// confirmed counts the messages of an answered batch whose PUBACK or PUBREC is not a refusal.
func (b *batch) confirmed() (n int) {
	for i := range b.packets {
		if in := &b.packets[i]; in.Message.QoS > 0 && in.Err == nil {
			n++
		}
	}
	return n
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// collect adds an empty packet to the connection's batch.
func (c *connection) collect() (*session.Incoming, error) {
	if c.batch != nil && len(c.batch.packets) == batchMax {
		if err := c.flush(); err != nil {
			return nil, err
		}
	}
	if c.batch == nil {
		c.batch = batches.Get().(*batch)
	}
	c.batch.packets = append(c.batch.packets, session.Incoming{Mute: c.decoder.Version != wire.V5})
	return &c.batch.packets[len(c.batch.packets)-1], nil
}

func (c *connection) publish(f wire.Frame) error {
	var p wire.Publish
	if err := p.Decode(f); err != nil {
		return err
	}
	if len(p.Properties) > propertiesMax {
		return wire.Errorf(wire.PacketTooLarge, "the properties of a message can have at most %d bytes", propertiesMax)
	}
	if err := c.resolveAlias(&p); err != nil {
		return err
	}
	if err := c.awaitPublishDelay(p.QoS > 0); err != nil {
		return err
	}
	in, err := c.collect()
	if err != nil {
		return err
	}
	c.effort += turnstile.Message + turnstile.Bytes(len(p.Payload))
	c.usesQoS0 = c.usesQoS0 || p.QoS == 0
	in.PacketID = p.PacketID
	in.Message = message.MQTT{Topic: p.Topic, Payload: p.Payload, QoS: p.QoS, Retain: p.Retain}
	c.batch.user = mqttprops.Read(p.Properties, &in.Message, c.batch.user)
	return nil
}

func (c *connection) resolveAlias(p *wire.Publish) error {
	switch alias, found := p.Properties.Int(wire.TopicAlias); {
	case !found:
	case alias == 0 || alias > aliasesMax:
		return wire.Errorf(wire.TopicAliasInvalid, "a topic alias must be 1 to %d, not %d", aliasesMax, alias)
	case len(p.Topic) == 0:
		if p.Topic = c.aliases[alias]; p.Topic == nil {
			return wire.Errorf(wire.ProtocolError, "topic alias %d is not defined", alias)
		}
	case !bytes.Equal(c.aliases[alias], p.Topic):
		if c.aliases == nil {
			c.aliases = map[uint32][]byte{}
		}
		name := p.Topic
		if len(name) > session.NameMax || !message.IsMQTTTopic(name) {
			name = []byte("#") // this name is rejected in the same way, and needs no memory
		}
		if len(name) > max(usualTopicBytes, len(c.aliases[alias])) {
			if err := c.server.opts.Memory.AdmitState(len(name)); err != nil {
				return err
			}
		}
		c.aliases[alias] = bytes.Clone(name)
	}
	return nil
}

// flush stores the batch and acknowledges its packets.
func (c *connection) flush() error {
	b := c.batch
	if b == nil {
		return nil
	}
	c.server.turnstile.Pass(&c.effort)
	err := c.store(b.packets)
	out, answered := c.out.Begin(), 0
	for err == nil && answered < len(b.packets) {
		if out, err = c.appendAnswer(out, &b.packets[answered]); err == nil {
			answered++
		}
	}
	if n := b.confirmed(); err == nil && n > 0 {
		c.server.confirmTimes.Add(c.arrived.Elapsed(), n)
	}
	c.out.End(out)
	for _, a := range b.acks {
		if a.after <= answered {
			c.settle(a)
		}
	}
	if err == nil && len(b.acks) > 0 {
		c.wake()
	}
	clear(b.packets)
	clear(b.user)
	c.batch, b.packets, b.user, b.acks = nil, b.packets[:0], b.user[:0], b.acks[:0]
	batches.Put(b)
	return err
}

// appendAnswer appends the acknowledgement of a packet. It returns a refusal that no
// acknowledgement can carry, which ends the connection.
func (c *connection) appendAnswer(out []byte, in *session.Incoming) ([]byte, error) {
	ack := wire.Ack{Type: wire.PUBACK, PacketID: in.PacketID}
	switch {
	case in.Release:
		ack.Type = wire.PUBCOMP
	case in.Message.QoS == 0 && errors.Is(in.Err, session.ErrQueueFull):
		return out, nil // the client did nothing wrong, and QoS 0 may lose messages
	case in.Message.QoS == 0:
		return out, in.Err
	case in.Err != nil && (c.decoder.Version != wire.V5 || errors.Is(in.Err, session.ErrReceiveMaximum)):
		return out, in.Err
	case in.Message.QoS == 2:
		ack.Type = wire.PUBREC
	}
	if in.Missed && in.Message.QoS == 1 && c.decoder.Version == wire.V5 {
		// The client may resend the message for the queue. With QoS 2, subscribers would get it twice.
		in.Err = session.ErrQueueFull
		if in.Violation != nil {
			in.Err = in.Violation
		}
	}
	if in.Err != nil {
		var text string
		ack.Code, text = explain(in.Err)
		if c.explainAcks {
			ack.Properties = c.reasonString(text)
		}
	}
	c.server.answers.Add(1)
	return ack.Append(out, c.decoder.Version), nil
}

// acknowledge handles PUBACK, PUBREC, PUBREL and PUBCOMP.
func (c *connection) acknowledge(f wire.Frame) error {
	var p wire.Ack
	if err := p.Decode(f); err != nil {
		return err
	}
	a := heldAck{kind: p.Type, id: p.PacketID, isRefusal: p.Code.Failed()}
	switch b := c.batch; {
	case p.Type == wire.PUBREL:
		in, err := c.collect()
		if err != nil {
			return err
		}
		in.PacketID, in.Release = p.PacketID, true
	case b == nil:
		c.settle(a)
	default:
		a.after = len(b.packets)
		if b.acks = append(b.acks, a); len(b.acks) == batchMax {
			return c.flush()
		}
	}
	return nil
}

func (c *connection) settle(a heldAck) {
	switch s := c.session.Load(); {
	case a.kind == wire.PUBACK:
		s.Acknowledged(a.id)
	case a.kind == wire.PUBCOMP:
		s.Completed(a.id)
	case a.isRefusal:
		s.Refused(a.id)
	case s.Received(a.id) != nil:
		c.write(&wire.Ack{Type: wire.PUBREL, PacketID: a.id, Code: wire.PacketIdentifierNotFound})
	}
}
