package message

import (
	"bytes"
	"encoding/base64"
	"unicode/utf8"
)

// A binary correlation id is bytes in Kafka, MQTT and AMQP 1.0. Clients of 0-9-1 decode the
// property as text, and would corrupt it or fail. They get its text form, which a server returns
// like any other id. The record's header has the bytes again.
const (
	binaryIDPrefix = "urn:binary:"
	// binaryIDMax is the maximum ID size whose text form fits into a short string.
	binaryIDMax = (shortStringMax - len(binaryIDPrefix)) * 3 / 4
	// storedBinaryID is set among the property flags of a reserved header if the property
	// correlation-id is the text form of its plain header. No message has that flag of its own.
	storedBinaryID = flagContinued

	correlationName = "correlation-id"
)

var binaryIDEncoding = base64.RawURLEncoding.Strict()

func hasTextForm(id []byte) bool { return len(id) > 0 && len(id) <= binaryIDMax }

func appendTextForm(dst, id []byte) []byte {
	return binaryIDEncoding.AppendEncode(append(dst, binaryIDPrefix...), id)
}

// appendBinaryID decodes an ID's text form and appends its bytes. It reports whether text is a
// valid text form.
func appendBinaryID(dst, text []byte) (out []byte, ok bool) {
	encoded, ok := bytes.CutPrefix(text, []byte(binaryIDPrefix))
	if !ok || bytes.ContainsAny(encoded, "\r\n") { // the decoder would skip line ends
		return dst, false
	}
	out, err := binaryIDEncoding.AppendDecode(dst, encoded)
	if err != nil || !hasTextForm(out[len(dst):]) {
		return dst, false
	}
	return out, true
}

// needsTextForm reports whether 0-9-1 gets an id of Kafka or MQTT in its text form. That includes
// an id that looks like a text form, which would otherwise come back decoded.
func needsTextForm(id []byte) bool {
	if !hasTextForm(id) {
		return false
	}
	_, looksLikeOne := appendBinaryID(nil, id)
	return looksLikeOne || !utf8.Valid(id)
}

// isAnswer reports whether a message with these properties may be a reply to an AMQP 0-9-1 client.
// A Kafka server's reply names its client in reply-to, and other replies have no reply-to.
func (c *Converter) isAnswer(flags uint16) bool {
	return c.omit.answerHeader || !c.KeepSections && flags&FlagReplyTo == 0
}

// putBinaryID adds the correlation id of a record with storedBinaryID to the property list. A reply
// from AMQP 1.0 gets the bytes themselves, as its caller has sent them. Bytes that are not UTF-8
// also need toCaller, because other consumers may be unable to read them.
func (c *Converter) putBinaryID(id []byte, flags uint16, toCaller bool) {
	switch {
	case c == nil:
	case !hasTextForm(id), c.hadSections && c.isAnswer(flags) && (toCaller || utf8.Valid(id)):
		c.out = appendShort(c.out, id)
	default:
		size := len(binaryIDPrefix) + binaryIDEncoding.EncodedLen(len(id))
		c.out = appendTextForm(append(c.out, byte(size)), id)
	}
}

// correlate sets f.correlation after collect, and reports whether the message has that property.
// With toCaller, a binary id keeps its bytes. dropHeader leaves the id out of the headers table.
func (f *foreign) correlate(toCaller, dropHeader bool) bool {
	f.correlation = nil
	var first *foreignHeader
	for i := range f.headers {
		switch h := &f.headers[i]; {
		case string(h.name) != correlationName:
		case first == nil:
			first = h
		case !bytes.Equal(h.value, first.value): // a copy for a queue has the same id twice
			return false
		}
	}
	switch {
	case first == nil || first.value == nil || len(first.value) > shortStringMax:
		return false
	case !toCaller && needsTextForm(first.value):
		f.textForm = appendTextForm(f.textForm[:0], first.value)
		f.correlation = f.textForm
	case toCaller || utf8.Valid(first.value):
		f.correlation = first.value
	default:
		return false
	}
	first.dropped = first.dropped || dropHeader
	return true
}
