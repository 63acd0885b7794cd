package mqtt

import (
	"github.com/polylog-broker/polylog/protocols/mqtt/mqttprops"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const (
	propertiesKept = 1 << 10 // bytes of scratch memory that a connection keeps
	aliasBytes     = 5       // the most that an alias adds to a packet, including longer length fields
)

// outgoing is what a connection remembers between deliveries.
type outgoing struct {
	properties wire.Properties
	aliases    map[string]uint32
	aliasesMax int
}

// HasCapacity implements session.Sink.
func (c *connection) HasCapacity() bool { return c.out.FreeSpace() > 0 && !c.isThrottled() }

// Send implements session.Sink.
func (c *connection) Send(d session.Delivery) bool {
	o, version := &c.outgoing, c.decoder.Version
	p := wire.Publish{
		Topic: d.Message.Topic, Payload: d.Message.Payload,
		QoS: d.QoS, Dup: d.Dup, Retain: d.Retain, PacketID: d.PacketID,
	}
	if version == wire.V5 {
		p.Properties = mqttprops.Append(o.properties[:0], &d)
	}
	size := p.Size(version)
	if size > c.packetMax {
		return false
	}
	c.meter.Charge(quota.Fetch, float64(size))
	if o.aliasesMax > 0 && size+aliasBytes <= c.packetMax {
		o.abbreviate(&p)
	}
	if cap(p.Properties) <= propertiesKept {
		o.properties = p.Properties
	}
	if len(p.Payload) >= message.ConstantBytes {
		c.out.EndWith(p.AppendHeader(c.out.Begin(), version), p.Payload)
	} else {
		c.out.End(p.Append(c.out.Begin(), version))
	}
	return true
}

// abbreviate assigns an alias to each of a connection's first topics, and then uses it.
func (o *outgoing) abbreviate(p *wire.Publish) {
	alias := o.aliases[string(p.Topic)]
	switch {
	case alias != 0:
		p.Topic = nil
	case len(o.aliases) == o.aliasesMax || len(p.Topic) > usualTopicBytes:
		return
	default:
		if o.aliases == nil {
			o.aliases = map[string]uint32{}
		}
		alias = uint32(len(o.aliases) + 1)
		o.aliases[string(p.Topic)] = alias
	}
	p.Properties = p.Properties.AddInt(wire.TopicAlias, alias)
}

// Release implements session.Sink.
func (c *connection) Release(packetID uint16) {
	p := wire.Ack{Type: wire.PUBREL, PacketID: packetID}
	c.answer(p.Append(c.out.Begin(), c.decoder.Version))
}
