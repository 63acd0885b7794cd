package stomp

import (
	"bytes"
	"strconv"

	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// textProperties lists the headers that map to string properties.
var textProperties = [...]struct {
	header string
	flag   uint16
	field  func(*message.Properties) *[]byte
}{
	{"content-type", message.FlagContentType, func(p *message.Properties) *[]byte { return &p.ContentType }},
	{"content-encoding", message.FlagContentEncoding, func(p *message.Properties) *[]byte { return &p.ContentEncoding }},
	{correlationHeader, message.FlagCorrelationID, func(p *message.Properties) *[]byte { return &p.CorrelationID }},
	{"reply-to", message.FlagReplyTo, func(p *message.Properties) *[]byte { return &p.ReplyTo }},
	{"expiration", message.FlagExpiration, func(p *message.Properties) *[]byte { return &p.Expiration }},
	{"amqp-message-id", message.FlagMessageID, func(p *message.Properties) *[]byte { return &p.MessageID }},
	{"type", message.FlagType, func(p *message.Properties) *[]byte { return &p.Type }},
	{"user-id", message.FlagUserID, func(p *message.Properties) *[]byte { return &p.UserID }},
	{"app-id", message.FlagAppID, func(p *message.Properties) *[]byte { return &p.AppID }},
}

// propertiesOf turns the headers of a SEND into properties, which alias the frame and the builder.
func propertiesOf(f *wire.Frame, p *message.Properties, headers *message.TableBuilder) (err error) {
	*p = message.Properties{}
	headers.Reset()
	for _, h := range f.Headers {
		var n uint64
		switch string(h.Name) {
		case "destination", "content-length", "receipt", "transaction":
		case "message-id":
			return refuse(invalidHeader, "'message-id' is not allowed on SEND; amqp-message-id sets the message's own id")
		case "persistent":
			if parseFlag(h.Value, false) {
				p.Flags, p.DeliveryMode = p.Flags|message.FlagDeliveryMode, message.Persistent
			}
		case "priority":
			n, err = numberOf(h, 8)
			p.Flags, p.Priority = p.Flags|message.FlagPriority, uint8(n)
		case "timestamp":
			p.Timestamp, err = numberOf(h, 64)
			p.Flags |= message.FlagTimestamp
		case correlationHeader:
			if id := decodeCorrelation(h.Value); len(id) <= nameMax {
				p.Flags, p.CorrelationID = p.Flags|message.FlagCorrelationID, id
			} else { // the other protocols also keep a long id in a header
				p.Flags |= message.FlagHeaders
				headers.Text(correlationHeader, string(id))
			}
		default:
			err = setText(h, p, headers)
		}
		if err != nil {
			return err
		}
	}
	if p.Has(message.FlagHeaders) {
		p.Headers, err = headers.Table()
	}
	return err
}

// parseFlag reads a boolean ignoring case, because Python clients write True and False. As in
// RabbitMQ, any other value means the default.
func parseFlag(value []byte, otherwise bool) bool {
	return bytes.EqualFold(value, []byte("true")) || otherwise && !bytes.EqualFold(value, []byte("false"))
}

func flagOf(f *wire.Frame, name string, otherwise bool) bool {
	value, _ := f.Get(name)
	return parseFlag(value, otherwise)
}

func numberOf(h wire.Header, bits int) (uint64, error) {
	n, err := strconv.ParseUint(string(bytes.TrimSpace(h.Value)), 10, bits)
	if err != nil {
		return 0, refuse(invalidHeader, "'%s' is %.40q, but must be a whole number from 0 to %d", h.Name, h.Value, uint64(1)<<bits-1)
	}
	return n, nil
}

// setText stores a header as a property if there is one, or else as a message header.
func setText(h wire.Header, p *message.Properties, headers *message.TableBuilder) error {
	for i := range textProperties {
		if row := &textProperties[i]; string(h.Name) == row.header {
			if len(h.Value) > nameMax {
				return refuse(invalidHeader, "'%s' has %d bytes, and at most %d are allowed", h.Name, len(h.Value), nameMax)
			}
			p.Flags, *row.field(p) = p.Flags|row.flag, h.Value
			return nil
		}
	}
	if len(h.Name) > message.FieldNameMax {
		return refuse(invalidHeader, "the name of a header can have at most %d bytes", message.FieldNameMax)
	}
	p.Flags |= message.FlagHeaders
	headers.Text(string(h.Name), string(h.Value))
	return nil
}

// appendProperties appends the properties of a delivered message as headers. It leaves out what no
// header can hold, such as a table. An array becomes a repeated header.
func (r *renderer) appendProperties(b []byte, v wire.Version, isStreamed, toCaller bool) []byte {
	p := &r.properties
	for i := range textProperties {
		if row := &textProperties[i]; p.Has(row.flag) {
			value := *row.field(p)
			if row.flag == message.FlagCorrelationID {
				b = r.appendCorrelation(b, v, value, toCaller)
				continue
			}
			if row.flag == message.FlagReplyTo {
				r.text = appendReplyTo(r.text[:0], value)
				value = r.text
			}
			b = appendIfPossible(b, v, row.header, value)
		}
	}
	if p.Has(message.FlagDeliveryMode) {
		b = wire.AppendHeader(b, v, "persistent", strconv.FormatBool(p.DeliveryMode == message.Persistent))
	}
	if p.Has(message.FlagPriority) {
		b = append(strconv.AppendUint(append(b, "priority:"...), uint64(p.Priority), 10), '\n')
	}
	if p.Has(message.FlagTimestamp) {
		b = append(strconv.AppendUint(append(b, "timestamp:"...), p.Timestamp, 10), '\n')
	}
	if !p.Has(message.FlagHeaders) {
		return b
	}
	for it := p.Headers.Fields(); it.Next(); {
		f := it.Field()
		if isTaken(f.Name, p, isStreamed) || !canCarry(v, f.Name) {
			continue
		}
		if id, is := f.Value.Bytes(); is && string(f.Name) == correlationHeader {
			b = r.appendCorrelation(b, v, id, toCaller)
		} else if array, is := f.Value.Array(); is {
			for each := array.Values(); each.Next(); {
				b = r.appendValue(b, v, f.Name, each.Value())
			}
		} else {
			b = r.appendValue(b, v, f.Name, f.Value)
		}
	}
	return b
}

func (r *renderer) appendValue(b []byte, v wire.Version, name []byte, value message.Value) []byte {
	if text, ok := r.textOf(value); ok {
		return appendIfPossible(b, v, name, text)
	}
	return b
}

// canCarry reports whether a version's escapes can represent every byte of a text.
func canCarry(v wire.Version, text []byte) bool {
	return bytes.IndexByte(text, 0) < 0 && (v != wire.V11 || bytes.IndexByte(text, '\r') < 0)
}

func appendIfPossible[N string | []byte](b []byte, v wire.Version, name N, value []byte) []byte {
	if !canCarry(v, value) {
		return b
	}
	return wire.AppendHeader(b, v, name, value)
}

// frameHeaders lists the headers that belong to the frame. A message may not supply them, even if
// its frame has none.
var frameHeaders = [...]string{
	"destination", "subscription", "message-id", "ack", "redelivered", "content-length", "receipt", "receipt-id", "transaction", "user-id",
}

// isTaken reports whether a client could mistake a message's header for one of the frame's, or for
// one of the message's properties. Some clients trim names, or ignore their case.
func isTaken(name []byte, p *message.Properties, isStreamed bool) bool {
	if len(name) == 0 || isPadded(name) {
		return true
	}
	is := func(header string) bool { return len(name) == len(header) && bytes.EqualFold(name, []byte(header)) }
	for _, header := range frameHeaders {
		if is(header) {
			return true
		}
	}
	for i := range textProperties {
		if row := &textProperties[i]; p.Has(row.flag) && is(row.header) {
			return true
		}
	}
	return p.Has(message.FlagDeliveryMode) && is("persistent") || p.Has(message.FlagPriority) && is("priority") ||
		p.Has(message.FlagTimestamp) && is("timestamp") || isStreamed && (is(message.HeaderStreamOffset) || is(message.HeaderPartition))
}

// isPadded reports whether trimming would shorten a text. JavaScript also trims U+FEFF.
func isPadded(text []byte) bool { return len(bytes.Trim(bytes.TrimSpace(text), "\uFEFF")) < len(text) }

// textOf returns a value as text, which is valid until the renderer's next use.
func (r *renderer) textOf(v message.Value) (text []byte, ok bool) {
	if text, ok := v.Bytes(); ok {
		return text, true
	}
	if n, is := v.Int(); is {
		r.text = strconv.AppendInt(r.text[:0], n, 10)
	} else if on, is := v.Bool(); is {
		r.text = strconv.AppendBool(r.text[:0], on)
	} else if seconds, is := v.Timestamp(); is {
		r.text = strconv.AppendUint(r.text[:0], seconds, 10)
	} else if f, is := v.Float(); is {
		r.text = strconv.AppendFloat(r.text[:0], f, 'g', -1, 64)
	} else {
		return nil, false
	}
	return r.text, true
}
