package message

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Kafka has no reply-to, so each framework has its own headers for it and for the correlation id. A
// server of another protocol returns only the id. The ID that it gets therefore names the
// framework, and the record of its reply gets the header that the caller looks for. The broker
// keeps no state.

type framework struct {
	replyTo, id string
	prefix      string // of the id that a server gets; the header's bytes follow in base64url
}

var frameworks = [...]framework{
	{"kafka_replyTopic", "kafka_correlationId", "urn:spring-kafka:"},
	{"reply_to", "correlation_id", "urn:faststream:"},
}

// frameworkRequest returns the reply-to and the correlation id for a Kafka record that has both
// headers of a framework, or nil. The record's own reply-to and correlation-id take precedence. The
// id is valid until the next call.
func (f *foreign) frameworkRequest(it record.HeaderIter) (replyTo, id []byte) {
	var found [len(frameworks)]struct{ replyTo, id []byte }
	hasID := false
	for it.Next() {
		h := it.Header()
		if string(h.Key) == "reply-to" {
			return nil, nil
		}
		hasID = hasID || string(h.Key) == correlationName
		for i := range frameworks {
			switch string(h.Key) {
			case frameworks[i].replyTo:
				found[i].replyTo = h.Value
			case frameworks[i].id:
				found[i].id = h.Value
			}
		}
	}
	for i, r := range found {
		if len(r.id) == 0 || len(r.replyTo) == 0 || len(r.replyTo) > shortStringMax || !utf8.Valid(r.replyTo) {
			continue
		}
		prefix := frameworks[i].prefix
		if hasID || len(prefix)+binaryIDEncoding.EncodedLen(len(r.id)) > shortStringMax {
			return r.replyTo, nil
		}
		f.textForm = binaryIDEncoding.AppendEncode(append(f.textForm[:0], prefix...), r.id)
		return r.replyTo, f.textForm
	}
	return nil, nil
}

// addressFramework gives a framework's request its properties, and returns their flags.
func (f *foreign) addressFramework(it record.HeaderIter) (flags uint16) {
	replyTo, id := f.frameworkRequest(it)
	if replyTo != nil {
		f.replyTo, flags = replyTo, FlagReplyTo
	}
	if id != nil {
		f.correlation, flags = id, flags|FlagCorrelationID
	}
	return flags
}

// addressFramework gives a framework's request its response topic and correlation data.
func (m *MQTT) addressFramework(f *foreign, it record.HeaderIter, a *Arena) {
	if replyTo, id := f.frameworkRequest(it); IsMQTTTopic(replyTo) {
		m.ResponseTopic = a.keep(replyTo)
		if id != nil {
			m.CorrelationData = a.keep(id)
		}
	}
}

func frameworkHeader(id []byte) (h record.RecordHeader, ok bool) {
	for i := range frameworks {
		if encoded, has := bytes.CutPrefix(id, []byte(frameworks[i].prefix)); has {
			value, err := binaryIDEncoding.AppendDecode(nil, encoded)
			return record.RecordHeader{Key: []byte(frameworks[i].id), Value: value}, err == nil && len(value) > 0
		}
	}
	return h, false
}

// answerFramework adds a framework's header to a reply that lacks it, if it fits.
func (p *Properties) answerFramework() {
	if !p.Has(FlagCorrelationID) {
		return
	}
	h, ok := frameworkHeader(p.CorrelationID)
	if !ok {
		return
	}
	var b TableBuilder
	for it := p.Headers.Fields(); it.Next(); {
		if bytes.Equal(it.field.Name, h.Key) {
			return
		}
		b.Value(string(it.field.Name), it.field.Value)
	}
	b.Bytes(string(h.Key), h.Value)
	if headers, err := b.Table(); err == nil {
		p.Flags, p.Headers = p.Flags|FlagHeaders, headers
	}
}

// appendFrameworkHeader is answerFramework for the user properties of an MQTT message.
func appendFrameworkHeader(headers []record.RecordHeader, id []byte) []record.RecordHeader {
	h, ok := frameworkHeader(id)
	if !ok || slices.ContainsFunc(headers, func(has record.RecordHeader) bool { return bytes.Equal(has.Key, h.Key) }) {
		return headers
	}
	return append(headers, h)
}
