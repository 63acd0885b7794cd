package schema

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Decoded is a key or a value as JSON.
type Decoded struct {
	ID   int             `json:"id"`
	Type Type            `json:"type"`
	JSON json.RawMessage `json:"json"`
}

// Decode returns a key or value as JSON, by the schema that its prefix or its header names. A
// payload that names no schema is tried with the newest version of the subject, which may be "".
// The result is nil if no schema fits, or if mayRead allows none of the schema's subjects.
func (v Vhost) Decode(ctx context.Context, payload, header []byte, subject string, mayRead func(subject string) bool) *Decoded {
	return v.DecodeBy(ctx, payload, header, &topic.SchemaRule{Subject: subject}, mayRead)
}

// DecodeBy is like Decode, but uses the topic rule's version for bodies without a marker. The rule
// may be nil.
func (v Vhost) DecodeBy(ctx context.Context, payload, header []byte, rule *topic.SchemaRule, mayRead func(subject string) bool) *Decoded {
	named := payload
	if header != nil {
		named = header
	}
	if marker, rest := cutMarker(named); marker != nil {
		var indexes []int
		s, err := v.byMarker(marker)
		if err == nil && s.Type == Protobuf {
			indexes, rest, err = cutIndexes(rest)
		}
		if header != nil {
			rest = payload
		}
		if err == nil && slices.ContainsFunc(v.Uses(s.ID, true), func(x Version) bool { return mayRead(x.Subject) }) {
			if d := v.decode(ctx, s, rest, indexes); d != nil {
				return d
			}
		}
	}
	if header != nil || rule == nil || rule.Subject == "" || !mayRead(rule.Subject) {
		return nil
	}
	x, err := v.Version(rule.Subject, bareVersion(rule), false)
	if err != nil {
		return nil
	}
	s, err := v.Schema(x.ID)
	if err != nil || s.Type == JSON { // JSON needs no decoding
		return nil
	}
	return v.decode(ctx, s, payload, nil)
}

func (v Vhost) decode(ctx context.Context, s *Schema, payload []byte, indexes []int) *Decoded {
	parsed, err := v.parse(ctx, s)
	if err != nil {
		return nil
	}
	var compact bytes.Buffer
	if text, err := parsed.JSON(payload, indexes); err != nil || len(text) > 4*len(payload)+decodedBeside || json.Compact(&compact, text) != nil {
		return nil
	}
	return &Decoded{s.ID, s.Type, compact.Bytes()}
}

// decodedBeside limits the bytes that field names may add to a decoded payload.
const decodedBeside = 64 << 10
