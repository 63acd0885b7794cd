package rabbitmq

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// These are the descriptors of a message's sections (part 3.2 of the specification).
const (
	sectionHeader                = 0x70
	sectionAnnotations           = 0x72
	sectionProperties            = 0x73
	sectionApplicationProperties = 0x74
	sectionData                  = 0x75
)

const deathsAnnotation = "x-opt-deaths"

// returnCounts lists the annotations in which a quorum queue reports how often a message was
// requeued.
var returnCounts = []string{"x-delivery-count", message.HeaderAcquiredCount}

// sighting holds the facts about a message that one delivery reveals.
type sighting struct {
	// isPlain means that the message can be read over AMQP 0-9-1 without loss. It may have been
	// published that way, with headers that AMQP 1.0 omits.
	isPlain     bool
	isGuess     bool // the source failed to deliver the message over AMQP 1.0
	redelivered bool
	returns     int64  // requeue count, as a quorum queue reports it
	bodySum     uint32 // checksum of the message's last data section
}

// repeats reports whether this delivery may be a redelivery of a message that was inspected.
func (s sighting) repeats(seen sighting) bool {
	return s.redelivered && (seen.isGuess || s.bodySum == seen.bodySum)
}

// sight091 inspects a delivery over AMQP 0-9-1, which does not show whether the message is plain.
func sight091(m importapi.Message, redelivered, isQuorum bool) sighting {
	s := sighting{redelivered: redelivered, bodySum: crc32.ChecksumIEEE(m.Body)}
	var p message.Properties
	if isQuorum && redelivered && p.Parse(m.Properties) == nil {
		for _, name := range returnCounts {
			count, _ := p.Headers.Get(name)
			n, _ := count.Int()
			s.returns = max(s.returns, n)
		}
	}
	return s
}

// sight inspects a delivery over AMQP 1.0, without validating it.
func sight(payload []byte, isQuorum bool) (s sighting) {
	s.isPlain = true
	bodies, isFirst := 0, false
	for len(payload) > 0 {
		v, rest, err := amqptype.Parse(payload)
		if err != nil {
			return sighting{}
		}
		payload = rest
		switch code, _ := v.Code(nil); code {
		case sectionHeader:
			isFirst, _ = element(v, 3).Bool()
		case sectionAnnotations:
			for _, name := range returnCounts {
				n, _ := v.Get(name).Int()
				s.returns = max(s.returns, n)
			}
			s.isPlain = s.isPlain && arePlainAnnotations(v)
		case sectionProperties:
			s.isPlain = s.isPlain && arePlainProperties(v)
		case sectionApplicationProperties:
			s.isPlain = s.isPlain && arePlainHeaders(v)
		case sectionData:
			body, _ := v.Bytes()
			s.bodySum, bodies = crc32.ChecksumIEEE(body), bodies+1
		default:
			s.isPlain = false
		}
	}
	if isFirst { // a publisher has copied the count from another message
		s.returns = 0
	}
	s.isPlain = s.isPlain && bodies == 1
	s.redelivered = s.returns > 0 || !isQuorum && !isFirst // a dead letter also lacks the first-acquirer flag
	return s
}

func element(list amqptype.Value, index int) amqptype.Value {
	it := list.Elements()
	for range index {
		it.Next()
	}
	return it.Next()
}

func arePlainProperties(list amqptype.Value) bool {
	for i, it := 0, list.Elements(); it.More(); i++ {
		v := it.Next()
		content, _ := v.Bytes()
		isPlain := false
		switch i {
		case 0, 5: // message-id and correlation-id
			isPlain = v.Kind() == amqptype.String || v.Kind() == amqptype.UUID || v.Kind() == amqptype.Binary && !utf8.Valid(content)
		case 1, 6, 7, 10: // user-id, content-type, content-encoding and group-id
			isPlain = true
		case 4: // reply-to, whose escapes make it longer
			isPlain, content = bytes.HasPrefix(content, []byte("/queues/")), nil
		case 9: // creation-time
			isPlain = isPlainValue(v)
		}
		if !v.IsNull() && (!isPlain || len(content) > message.FieldNameMax) {
			return false
		}
	}
	return true
}

func arePlainHeaders(entries amqptype.Value) bool {
	for key, v := range entries.Entries() {
		name, _ := key.Text()
		if bytes.HasPrefix(name, []byte("x-")) || v.Kind() >= amqptype.List || !isPlainValue(v) {
			return false
		}
	}
	return true
}

func arePlainAnnotations(entries amqptype.Value) bool {
	for key, v := range entries.Entries() {
		text, _ := key.Text()
		name := string(text)
		isBrokers := name == deathsAnnotation || name == streamOffset || strings.HasPrefix(name, "x-opt-rabbitmq-") || slices.Contains(returnCounts, name)
		if !isBrokers && !isPlainValue(v) {
			return false
		}
	}
	return true
}

// isPlainValue reports whether this value can be a converted AMQP 0-9-1 header.
func isPlainValue(v amqptype.Value) bool {
	switch v.Kind() {
	case amqptype.Ulong, amqptype.Decimal, amqptype.Char, amqptype.UUID, amqptype.Symbol, amqptype.Array:
		return false
	case amqptype.Timestamp:
		ms, _ := v.Timestamp()
		return ms%1000 == 0
	case amqptype.List:
		for it := v.Elements(); it.More(); {
			if !isPlainValue(it.Next()) {
				return false
			}
		}
	case amqptype.Map:
		for _, inner := range v.Entries() {
			if !isPlainValue(inner) {
				return false
			}
		}
	}
	return v.Descriptor().IsNull()
}

// imported converts an AMQP 1.0 message to the form that the node stores. The result shares the
// payload. A plain message becomes what an AMQP 0-9-1 publisher would have sent. The offset is -1
// if the message has none.
func imported(converter *message.AMQP10, payload []byte, isPlain bool, q *rabbitQueue) (m importapi.Message, err error) {
	var s message.Sections
	if err := s.Parse(payload); err != nil {
		return m, importer.Permanentf("a message cannot be read: %v", err)
	}
	annotations := s.MessageAnnotations
	m.Exchange, _ = annotations.Get(message.HeaderExchange).Text()
	m.RoutingKey, m.Offset = []byte(q.name), -1
	if key, ok := annotations.Get(message.HeaderRoutingKey).Text(); ok {
		m.RoutingKey = key
	}
	if offset, ok := annotations.Get(streamOffset).Int(); ok && q.isStream {
		m.Offset, s.MessageAnnotations = offset, withoutAnnotations(annotations, streamOffset)
	} else if q.isQuorum {
		s.MessageAnnotations = withoutAnnotations(annotations, returnCounts...)
	}
	var p message.Published
	if err := converter.ToPublished(&s, &p); err != nil {
		return m, importer.Permanentf("a message cannot be converted: %v", err)
	}
	var unwanted []string
	if isPlain {
		unwanted = append(unwanted, message.SectionsHeader)
	}
	if isPlain && annotations.Get(message.HeaderRecordKey).IsNull() { // RabbitMQ derived this from the app-id
		unwanted = append(unwanted, message.HeaderRecordKey)
	}
	m.Body = p.Body
	m.Properties, err = editHeaders(p.Properties, unwanted, func(b *message.TableBuilder) { addDeaths(b, annotations.Get(deathsAnnotation)) })
	return m, err
}

func withoutAnnotations(annotations amqptype.Value, unwanted ...string) amqptype.Value {
	out, mark := amqptype.Begin(amqptype.AppendDescriptor(nil, sectionAnnotations))
	for key, v := range annotations.Entries() {
		if name, _ := key.Text(); !slices.Contains(unwanted, string(name)) {
			out = v.AppendTo(key.AppendTo(out))
		}
	}
	return amqptype.MustParse(amqptype.EndMap(out, mark))
}

// addDeaths adds a dead letter's history in the form that RabbitMQ shows over AMQP 0-9-1.
func addDeaths(b *message.TableBuilder, deaths amqptype.Value) {
	if deaths.Len() == 0 || deaths.Kind() != amqptype.Array {
		return
	}
	addText := func(name string, v amqptype.Value) {
		text, _ := v.Text()
		b.Text(name, string(text))
	}
	b.OpenArray(message.HeaderDeath)
	for it := deaths.Elements(); it.More(); {
		death := it.Next()
		count, _ := death.Get("count").Int()
		ms, _ := death.Get("first-time").Timestamp()
		b.OpenTable("")
		b.Int64("count", count)
		b.Timestamp("time", uint64(max(ms, 0)/1000))
		for _, name := range []string{"reason", "queue", "exchange"} {
			addText(name, death.Get(name))
		}
		if ttl, ok := death.Get("ttl").Uint(); ok {
			b.Text("original-expiration", fmt.Sprint(ttl))
		}
		b.OpenArray("routing-keys")
		for keys := death.Get("routing-keys").Elements(); keys.More(); {
			addText("", keys.Next())
		}
		b.Close()
		b.Close()
	}
	b.Close()
}

// editHeaders returns a copy of some properties without the unwanted headers, and with those of
// add, which may be nil.
func editHeaders(properties []byte, unwanted []string, add func(*message.TableBuilder)) (_ []byte, err error) {
	var p message.Properties
	if err := p.Parse(properties); err != nil {
		return nil, importer.Permanentf("reading a message's properties: %v", err)
	}
	var b message.TableBuilder
	for it := p.Headers.Fields(); it.Next(); {
		if f := it.Field(); !slices.Contains(unwanted, string(f.Name)) {
			b.Value(string(f.Name), f.Value)
		}
	}
	if add != nil {
		add(&b)
	}
	wasEmpty := p.Headers.IsEmpty()
	if p.Headers, err = b.Table(); err != nil {
		return nil, importer.Permanent{Err: err}
	}
	if !p.Headers.IsEmpty() {
		p.Flags |= message.FlagHeaders
	} else if !wasEmpty {
		p.Flags &^= message.FlagHeaders
	}
	return p.AppendTo(nil)
}
