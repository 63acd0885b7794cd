package wire

import "bytes"

// RetainHandling says when a subscription is sent the retained messages (3.8.3.1).
type RetainHandling byte

const (
	SendRetained RetainHandling = iota
	SendRetainedIfNew
	SendNoRetained
)

// These are the flags in a subscription's options (3.8.3.1).
const (
	optionNoLocal           = 1 << 2
	optionRetainAsPublished = 1 << 3
)

// Subscription is one entry of SUBSCRIBE. Versions before 5 have only Filter and QoS.
type Subscription struct {
	Filter            []byte // a valid string; the caller checks the rest
	QoS               byte
	NoLocal           bool
	RetainAsPublished bool
	RetainHandling    RetainHandling
}

// MaxFilters limits the filters of one SUBSCRIBE or UNSUBSCRIBE. A decoded filter can take twelve
// times the memory of an encoded one, so the size of the packet is too weak a limit.
const MaxFilters = 1 << 16

// Subscribe is a SUBSCRIBE packet (3.8).
type Subscribe struct {
	PacketID      uint16
	Properties    Properties
	Subscriptions []Subscription
}

// Decode fills p from a SUBSCRIBE frame. It reuses the array of p.Subscriptions.
func (p *Subscribe) Decode(f Frame) error {
	r := parser{Frame: f}
	*p = Subscribe{r.packetID(), r.properties(SUBSCRIBE), p.Subscriptions[:0]}
	for r.moreFilters(len(p.Subscriptions)) {
		p.Subscriptions = append(p.Subscriptions, r.subscription())
	}
	return r.err
}

// moreFilters reports whether another entry follows the n that were read, and checks their number.
func (r *parser) moreFilters(n int) bool {
	switch {
	case n == 0 && !r.more():
		r.fail(ProtocolError, "there must be at least one topic filter")
	case n == MaxFilters && r.more():
		r.fail(QuotaExceeded, "there are more than %d topic filters", MaxFilters)
	}
	return r.more()
}

func (r *parser) subscription() Subscription {
	filter, options := r.string("topic filter"), r.byte("byte of subscription options")
	s := Subscription{
		Filter:            filter,
		QoS:               options & 3,
		NoLocal:           options&optionNoLocal != 0,
		RetainAsPublished: options&optionRetainAsPublished != 0,
		RetainHandling:    RetainHandling(options >> 4 & 3),
	}
	switch {
	case options>>6 != 0, r.version != V5 && options > 2:
		r.fail(MalformedPacket, "the subscription options %08b are reserved", options)
	case s.QoS == 3:
		r.fail(ProtocolError, "the QoS must be 0, 1 or 2, not 3")
	case s.RetainHandling > SendNoRetained:
		r.fail(ProtocolError, "the retain handling must be 0, 1 or 2, not 3")
	case s.NoLocal && bytes.HasPrefix(filter, []byte(sharePrefix)):
		r.fail(ProtocolError, "a shared subscription cannot have the option no local")
	}
	return s
}

// Append appends the packet to b.
func (p *Subscribe) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, SUBSCRIBE)
	b = p.Properties.append(appendUint16(b, p.PacketID), v)
	for _, s := range p.Subscriptions {
		options := s.QoS
		if v == V5 {
			options |= flagIf(s.NoLocal, optionNoLocal) |
				flagIf(s.RetainAsPublished, optionRetainAsPublished) | byte(s.RetainHandling)<<4
		}
		b = append(appendField(b, s.Filter), options)
	}
	return endPacket(b, body)
}

// Suback is a SUBACK packet (3.9).
type Suback struct {
	PacketID   uint16
	Properties Properties
	// Codes has the granted QoS or a failure for each filter. Before version 5 every failure is
	// sent as UnspecifiedError.
	Codes []Code
}

// Decode fills p from a SUBACK frame. It reuses the array of p.Codes.
func (p *Suback) Decode(f Frame) error {
	r := parser{Frame: f}
	*p = Suback{r.packetID(), r.properties(SUBACK), p.Codes[:0]}
	for r.moreFilters(len(p.Codes)) {
		c := r.code()
		if f.version != V5 && c > UnspecifiedError {
			r.fail(ProtocolError, "return code 0x%02X is reserved", byte(c))
		}
		p.Codes = append(p.Codes, c)
	}
	return r.err
}

// Append appends the packet to b.
func (p *Suback) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, SUBACK)
	b = p.Properties.append(appendUint16(b, p.PacketID), v)
	for _, c := range p.Codes {
		if v != V5 && c.Failed() {
			c = UnspecifiedError
		}
		b = append(b, byte(c))
	}
	return endPacket(b, body)
}

// Unsubscribe is an UNSUBSCRIBE packet (3.10).
type Unsubscribe struct {
	PacketID   uint16
	Properties Properties
	Filters    [][]byte // valid strings; the caller checks the rest
}

// Decode fills p from an UNSUBSCRIBE frame. It reuses the array of p.Filters.
func (p *Unsubscribe) Decode(f Frame) error {
	r := parser{Frame: f}
	*p = Unsubscribe{r.packetID(), r.properties(UNSUBSCRIBE), p.Filters[:0]}
	for r.moreFilters(len(p.Filters)) {
		p.Filters = append(p.Filters, r.string("topic filter"))
	}
	return r.err
}

// Append appends the packet to b.
func (p *Unsubscribe) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, UNSUBSCRIBE)
	b = p.Properties.append(appendUint16(b, p.PacketID), v)
	for _, filter := range p.Filters {
		b = appendField(b, filter)
	}
	return endPacket(b, body)
}

// Unsuback is an UNSUBACK packet (3.11).
type Unsuback struct {
	PacketID   uint16
	Properties Properties
	Codes      []Code // one for each filter; not sent before version 5
}

// Decode fills p from an UNSUBACK frame. It reuses the array of p.Codes.
func (p *Unsuback) Decode(f Frame) error {
	r := parser{Frame: f}
	*p = Unsuback{r.packetID(), r.properties(UNSUBACK), p.Codes[:0]}
	for f.version == V5 && r.moreFilters(len(p.Codes)) {
		p.Codes = append(p.Codes, r.code())
	}
	return r.finish()
}

// Append appends the packet to b.
func (p *Unsuback) Append(b []byte, v Version) []byte {
	b, body := beginPacket(b, UNSUBACK)
	b = p.Properties.append(appendUint16(b, p.PacketID), v)
	if v == V5 {
		for _, c := range p.Codes {
			b = append(b, byte(c))
		}
	}
	return endPacket(b, body)
}
