package wire

// These are the flags of PUBLISH (3.3.1). The QoS is in the two bits between them.
const (
	flagRetain = 1 << 0
	flagDup    = 1 << 3
)

// Publish is a PUBLISH packet (3.3).
type Publish struct {
	Topic      []byte // empty only with a topic alias
	QoS        byte
	Dup        bool
	Retain     bool
	PacketID   uint16 // absent at QoS 0
	Properties Properties
	Payload    []byte
}

// Decode fills p from a PUBLISH frame.
func (p *Publish) Decode(f Frame) error {
	r := parser{Frame: f}
	p.QoS, p.Dup, p.Retain = f.flags>>1&3, f.flags&flagDup != 0, f.flags&flagRetain != 0
	switch {
	case p.QoS == 3:
		r.fail(MalformedPacket, "the QoS must be 0, 1 or 2, not 3")
	case p.QoS == 0 && p.Dup:
		r.fail(MalformedPacket, "DUP is set at QoS 0")
	}
	p.Topic, p.PacketID = r.string("topic"), 0
	if p.QoS > 0 {
		p.PacketID = r.packetID()
	}
	p.Properties = r.properties(PUBLISH)
	p.Payload = r.rest()
	if hasWildcard(p.Topic) {
		r.fail(TopicNameInvalid, "the topic contains a wildcard")
	}
	if len(p.Topic) == 0 {
		if _, found := p.Properties.find(TopicAlias); !found {
			r.fail(ProtocolError, "the topic is empty and there is no topic alias")
		}
	}
	return r.err
}

// Size returns how many bytes Append appends. It may be over MaxPacketSize.
func (p *Publish) Size(v Version) int {
	n := p.bodySize(v)
	return 1 + varintSize(n) + n
}

func (p *Publish) bodySize(v Version) int {
	n := 2 + len(p.Topic) + len(p.Payload)
	if p.QoS > 0 {
		n += 2
	}
	if v == V5 {
		n += varintSize(len(p.Properties)) + len(p.Properties)
	}
	return n
}

// Append appends the packet to b.
func (p *Publish) Append(b []byte, v Version) []byte {
	return append(p.AppendHeader(b, v), p.Payload...)
}

// AppendHeader appends the packet without its payload, which the caller must send next.
func (p *Publish) AppendHeader(b []byte, v Version) []byte {
	b = append(b, byte(PUBLISH)<<4|flagIf(p.Dup, flagDup)|p.QoS<<1|flagIf(p.Retain, flagRetain))
	b = appendVarint(b, p.bodySize(v))
	b = appendField(b, p.Topic)
	if p.QoS > 0 {
		b = appendUint16(b, p.PacketID)
	}
	return p.Properties.append(b, v)
}

// Ack is a PUBACK, PUBREC, PUBREL or PUBCOMP packet (3.4 to 3.7).
type Ack struct {
	Type       Type
	PacketID   uint16
	Code       Code // not sent before version 5, where every acknowledgement means success
	Properties Properties
}

// Decode fills p from a frame of one of the four types.
func (p *Ack) Decode(f Frame) error {
	r := parser{Frame: f}
	p.Type, p.PacketID = f.Type, r.packetID()
	p.Code, p.Properties = r.reason()
	return r.finish()
}

// Append appends the packet to b.
func (p *Ack) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, p.Type)
	b = appendUint16(b, p.PacketID)
	return endPacket(appendReason(b, v, p.Code, p.Properties), body)
}
