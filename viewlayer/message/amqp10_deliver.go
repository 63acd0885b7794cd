package message

import (
	"bytes"
	"math"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// Delivered10 is a message as an AMQP 1.0 client gets it, in three consecutive parts. They are
// valid until the converter's next call, and only while the record is valid.
type Delivered10 struct{ Head, Body, Tail []byte }

// HasGroup reports whether the last message of FromRecord came from AMQP 1.0 with a group-id.
func (c *AMQP10) HasGroup() bool { return c.hasGroup }

// Size returns the bytes of the message.
func (d *Delivered10) Size() int { return len(d.Head) + len(d.Body) + len(d.Tail) }

// FromRecord is Converter.ToAMQP for AMQP 1.0. The header and some annotations are the broker's.
// The rest of an AMQP 1.0 message is unchanged, and every other record is mapped.
func (c *AMQP10) FromRecord(rec record.Record, ts int64, o Origin, d *Delivered10) error {
	o.Counted = false // the header has the count
	c.converter.KeepSections = true
	if err := c.converter.ToAMQP(rec, ts, o, &c.message); err != nil {
		return err
	}
	if err := c.writeHead(ts, &o); err != nil {
		return err
	}
	out, body := c.out, c.message.Body
	if c.isKept {
		out, body = c.kept.frame(out, body)
	} else if string(c.properties.Type) != encodedType || !isEncodedBody(body, true) {
		out = amqptype.AppendBinaryHead(amqptype.AppendDescriptor(out, sectionData), len(body))
	}
	c.hasGroup = c.isKept && len(c.kept.groupID) > 0
	head := len(out)
	if c.isKept {
		out = appendSection(out, c.kept.footer)
	}
	c.out, c.message = out, Delivered{}
	*d = Delivered10{out[:head:head], body, out[head:]}
	return nil
}

// changing are the headers that the broker sets or changes after a message was published. They
// replace the publisher's annotations of the same names.
var changing = [...]string{
	HeaderDelay, HeaderStreamOffset, HeaderPartition, HeaderAcquiredCount,
	firstDeath.reason, firstDeath.queue, firstDeath.exchange, lastDeath.reason, lastDeath.queue, lastDeath.exchange,
}

func changingIndex(name []byte) int {
	for i := range changing {
		if string(name) == changing[i] {
			return i
		}
	}
	return -1
}

// headersSeen is what one pass finds in the headers table of a message.
type headersSeen struct {
	sections  []byte
	arrival   int64 // the record's arrival time, in Unix ms
	deaths    Array
	key, time Value
	// correlation is an id of Kafka or MQTT that is too long for the property.
	correlation []byte
	changed     [len(changing)]Value
	// added are the other annotations after SectionsHeader, which a consumer added to a dead letter.
	added   []Field
	isAdded map[string]bool
	// exact has the encodings of annotations, by their names; see exactOf.
	exact map[string]amqptype.Value
}

func (s *headersSeen) read(headers Table) {
	var parser amqptype.Parser
	for it := headers.Fields(); it.Next(); {
		switch name, v := it.field.Name, it.field.Value; {
		case isSections(name, v.Type()):
			s.sections, _ = v.Bytes()
		case string(name) == correlationName:
			if t := v.Type(); (t == TypeText || t == TypeBytes) && len(v.raw[5:]) > binaryIDMax {
				s.correlation = v.raw[5:]
			}
		case !isAnnotation(name):
		case string(name) == HeaderDeath:
			s.deaths, _ = v.Array()
		case bytes.HasPrefix(name, []byte(exactOf)):
			s.readExact(it.field, &parser)
		default:
			s.readAnnotation(it.field)
		}
	}
}

func (s *headersSeen) readAnnotation(f Field) {
	switch string(f.Name) {
	case HeaderRecordKey:
		s.key = f.Value
	case HeaderTimestampMs:
		s.time = f.Value
	}
	switch i := changingIndex(f.Name); {
	case i >= 0 && (s.changed[i].IsZero() || s.sections != nil):
		s.changed[i] = f.Value
	case i < 0 && s.sections != nil && string(f.Name) != annotationDeaths && !s.replaces(f.Name):
		if s.added == nil {
			s.isAdded = map[string]bool{}
		}
		s.added, s.isAdded[string(f.Name)] = append(s.added, f), true
	}
}

// readExact ignores a header that holds no value, because any publisher can write one.
func (s *headersSeen) readExact(f Field, parser *amqptype.Parser) {
	text, _ := f.Value.Text()
	encoded, err := ownEncoding.AppendDecode(nil, text)
	if err != nil {
		return
	}
	if v, _, err := parser.Parse(encoded); err == nil {
		if s.exact == nil {
			s.exact = map[string]amqptype.Value{}
		}
		s.exact[string(f.Name[len(exactOf):])] = v
	}
}

// appendAnnotation appends a header as an annotation. Its exact encoding is used only if it
// matches, because a client of another protocol may have changed the header.
func (s *headersSeen) appendAnnotation(dst []byte, f Field) []byte {
	dst = amqptype.AppendSymbol(dst, validText(f.Name))
	if v, ok := s.exact[string(f.Name)]; ok {
		delete(s.exact, string(f.Name)) // otherwise a repeated header name would repeat the work
		if bytes.Equal(appendFieldValue(nil, v, 1), f.Value.raw) {
			return v.AppendTo(dst)
		}
	}
	return f.Value.appendAMQP10(dst)
}

func (s *headersSeen) hasDied() bool { return len(body(s.deaths.raw)) > 0 }

// replaces reports whether the broker writes the annotation of this name itself.
func (s *headersSeen) replaces(name []byte) bool {
	switch string(name) {
	case HeaderExchange, HeaderRoutingKey:
		return true
	case annotationDelay: // a consumer that forwards the message must not delay it again
		return true
	case annotationDeaths, HeaderDeath:
		return s.hasDied()
	}
	i := changingIndex(name)
	return i >= 0 && !s.changed[i].IsZero() || s.isAdded[string(name)] || bytes.HasPrefix(name, []byte(exactOf))
}

func beginSection(dst []byte, code uint64) (out []byte, mark int) {
	return amqptype.Begin(amqptype.AppendDescriptor(dst, code))
}

func appendHeader(dst []byte, p *Properties, o *Origin, seen *headersSeen) []byte {
	dst, mark := beginSection(dst, sectionHeader)
	// A record from Kafka has a time and no delivery mode, and is durable.
	dst = amqptype.AppendBool(dst, p.DeliveryMode == Persistent || !p.Has(FlagDeliveryMode) && !seen.time.IsZero())
	if p.Has(FlagPriority) {
		dst = amqptype.AppendUbyte(dst, p.Priority)
	} else {
		dst = amqptype.AppendNull(dst)
	}
	dst = appendTTL(dst, p.Expiration)
	dst = amqptype.AppendBool(dst, o.Acquired == 0 && o.Failed == 0 && !seen.hasDied())
	return amqptype.EndList(amqptype.AppendUint(dst, o.Failed), mark)
}

func appendTTL(dst, expiration []byte) []byte {
	if len(expiration) > 0 {
		if ms, ok := ParseExpiration(expiration); ok {
			return amqptype.AppendUint(dst, uint32(min(ms, math.MaxUint32)))
		}
	}
	return amqptype.AppendNull(dst)
}

func (c *AMQP10) appendAnnotations(dst []byte, seen *headersSeen, isKept bool) []byte {
	dst, mark := beginSection(dst, sectionAnnotations)
	if isKept {
		for key, v := range c.kept.MessageAnnotations.Entries() {
			if name, _ := key.Text(); !seen.replaces(name) {
				dst = v.AppendTo(key.AppendTo(dst))
			}
		}
	} else {
		dst = appendMappedAnnotations(dst, &c.properties, seen)
	}
	for _, f := range seen.added {
		dst = seen.appendAnnotation(dst, f)
	}
	for i, v := range &seen.changed {
		if !v.IsZero() {
			dst = v.appendAMQP10(amqptype.AppendSymbol(dst, changing[i]))
		}
	}
	if seen.hasDied() {
		dst = appendDeaths(amqptype.AppendSymbol(dst, annotationDeaths), seen.deaths, seen.arrival)
	}
	dst = amqptype.AppendString(amqptype.AppendSymbol(dst, HeaderExchange), validText(c.message.Exchange))
	dst = amqptype.AppendString(amqptype.AppendSymbol(dst, HeaderRoutingKey), validText(c.message.RoutingKey))
	return amqptype.EndMap(dst, mark)
}

func appendMappedAnnotations(dst []byte, p *Properties, seen *headersSeen) []byte {
	if p.Has(FlagType) {
		dst = amqptype.AppendString(amqptype.AppendSymbol(dst, annotationType), validText(p.Type))
	}
	for it := p.Headers.Fields(); it.Next(); {
		switch name, v := it.field.Name, it.field.Value; {
		case string(name) == "CC" && v.Type() == TypeArray:
			dst = v.appendAMQP10(amqptype.AppendSymbol(dst, annotationCC))
		case string(name) == annotationType && p.Has(FlagType):
		case isAnnotation(name) && !seen.replaces(name):
			dst = seen.appendAnnotation(dst, it.field)
		}
	}
	return dst
}

// appendDeaths appends HeaderDeath as RabbitMQ shows it to AMQP 1.0. Any publisher can write that
// header, so every field may be missing. It has only seconds, but the latest death is the arrival
// of the dead letter.
func appendDeaths(dst []byte, history Array, arrival int64) []byte {
	dst, array := amqptype.Begin(dst)
	for it, isLatest := history.Values(), true; it.Next(); isLatest = false {
		entry, ok := it.value.Table()
		if !ok {
			continue
		}
		field := func(name string) Value { v, _ := entry.Get(name); return v }
		text := func(v Value) []byte { b, _ := v.Text(); return validText(b) }
		count, _ := field("count").Int()
		seconds, _ := field("time").Timestamp()
		first := int64(min(seconds, lastFormable)) * 1000
		if isLatest && arrival/1000 == first/1000 {
			first = arrival
		}
		var keys []string
		for key := arrayOf(entry, "routing-keys").Values(); key.Next(); {
			keys = append(keys, string(text(key.value)))
		}
		var mark int
		dst, mark = amqptype.Begin(dst)
		if expiration := text(field("original-expiration")); len(expiration) > 0 {
			dst = appendTTL(amqptype.AppendSymbol(dst, "ttl"), expiration)
		}
		dst = amqptype.AppendString(amqptype.AppendSymbol(dst, "queue"), text(field("queue")))
		dst = amqptype.AppendSymbol(amqptype.AppendSymbol(dst, "reason"), text(field("reason")))
		dst = amqptype.AppendUlong(amqptype.AppendSymbol(dst, "count"), uint64(max(count, 0)))
		for _, name := range [...]string{"first-time", "last-time"} { // the history has only the first
			dst = amqptype.AppendTimestamp(amqptype.AppendSymbol(dst, name), first)
		}
		dst = amqptype.AppendString(amqptype.AppendSymbol(dst, "exchange"), text(field("exchange")))
		dst = amqptype.EndMap(amqptype.AppendStrings(amqptype.AppendSymbol(dst, "routing-keys"), keys), mark)
	}
	return amqptype.EndMapArray(dst, array)
}

// appendProperties appends the properties of a message that did not come from 1.0, if it has any.
func (c *AMQP10) appendProperties(dst []byte, seen *headersSeen) []byte {
	const mapped = readable&^FlagType | FlagUserID | FlagTimestamp
	p, group := &c.properties, c.properties.AppID
	if key, ok := seen.key.Text(); ok && group == nil && utf8.Valid(key) {
		group = key
	}
	correlation := p.CorrelationID
	if correlation == nil {
		correlation = seen.correlation
	}
	if p.Flags&mapped == 0 && group == nil && correlation == nil {
		return dst
	}
	var replyTo []byte
	if p.Has(FlagReplyTo) {
		c.texts = appendEscaped(append(c.texts[:0], queuesPrefix...), p.ReplyTo)
		replyTo = c.texts
	}
	dst, mark := beginSection(dst, sectionProperties)
	dst = appendID(dst, p.MessageID)
	if p.Has(FlagUserID) {
		dst = amqptype.AppendBinary(dst, p.UserID)
	} else {
		dst = amqptype.AppendNull(dst)
	}
	dst = amqptype.AppendNull(amqptype.AppendNull(dst)) // to and subject
	dst = c.appendCorrelation(appendOptional(dst, replyTo, amqptype.AppendString), correlation)
	dst = appendOptional(dst, p.ContentType, amqptype.AppendSymbol)
	dst = appendOptional(dst, p.ContentEncoding, amqptype.AppendSymbol)
	dst = amqptype.AppendNull(dst) // absolute-expiry-time
	switch ms, exact := seen.time.Int(); {
	case !p.Has(FlagTimestamp) || p.Timestamp > lastFormable:
		dst = amqptype.AppendNull(dst)
	case exact && ms/1000 == int64(p.Timestamp):
		dst = amqptype.AppendTimestamp(dst, ms)
	default:
		dst = amqptype.AppendTimestamp(dst, int64(p.Timestamp)*1000)
	}
	return amqptype.EndFields(appendOptional(dst, group, amqptype.AppendString), mark)
}

func appendOptional(dst, text []byte, as func(dst, text []byte) []byte) []byte {
	if text == nil {
		return amqptype.AppendNull(dst)
	}
	return as(dst, validText(text))
}

// appendCorrelation is appendID for an id that may be binary although it is UTF-8, or in its text
// form.
func (c *AMQP10) appendCorrelation(dst, id []byte) []byte {
	var isTextForm bool
	if c.texts, isTextForm = appendBinaryID(c.texts[:0], id); isTextForm {
		return amqptype.AppendBinary(dst, c.texts)
	}
	if bytes.ContainsFunc(id, func(r rune) bool { return r < ' ' }) { // such as a counter
		return amqptype.AppendBinary(dst, id)
	}
	return appendID(dst, id)
}

func appendID(dst, id []byte) []byte {
	if uuid, ok := parseUUID(id); ok {
		return amqptype.AppendUUID(dst, uuid)
	}
	if !utf8.Valid(id) {
		return amqptype.AppendBinary(dst, id)
	}
	return appendOptional(dst, id, amqptype.AppendString)
}

// appendApplicationProperties appends the headers that are not annotations, if there are any.
func appendApplicationProperties(dst []byte, headers Table) []byte {
	out, mark := beginSection(dst, sectionApplicationProperties)
	empty := len(out)
	for it := headers.Fields(); it.Next(); {
		switch name, v := it.field.Name, it.field.Value; {
		case isAnnotation(name), isSections(name, v.Type()), string(name) == "CC" && v.Type() == TypeArray:
		case v.Type() == TypeArray, v.Type() == TypeTable: // the section allows only simple types
			out = v.appendAsString(amqptype.AppendString(out, validText(name)))
		default:
			out = v.appendAMQP10(amqptype.AppendString(out, validText(name)))
		}
	}
	if len(out) == empty {
		return out[:len(dst)]
	}
	return amqptype.EndMap(out, mark)
}
