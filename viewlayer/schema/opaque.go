package schema

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// opaque represents a schema that Polylog cannot parse. Import stores such schemas, because other
// registries hold them and records refer to their IDs. No payload is valid under one, and no schema
// is compatible with one.
type opaque struct {
	kind           Type
	text, identity string
	reason         error
}

func newOpaque(s *Schema, reason error) *opaque {
	o := &opaque{kind: s.Type, text: s.Text, identity: s.Text, reason: reason}
	if _, value, err := format.CompactJSON(s.Text); err == nil { // serializers reformat the text
		o.identity = format.SortedJSON(value)
	}
	return o
}

func (o *opaque) Text() string       { return o.text }
func (o *opaque) Identity() string   { return "opaque " + o.identity }
func (o *opaque) Size() int          { return len(o.text) + len(o.identity) + 1<<10 }
func (o *opaque) Flaw() *format.Flaw { return &format.Flaw{Reason: o.reason, IsGrave: true} }

func (o *opaque) Meaning() format.Meaning {
	digest := sha256.Sum256([]byte(o.Identity()))
	return format.Meaning{Whole: digest, Generated: digest}
}

func (o *opaque) Check([]byte, []int) error {
	return fmt.Errorf("all payloads fail validation, because the imported schema cannot be parsed: %w", o.reason)
}

func (o *opaque) JSON([]byte, []int) ([]byte, error) { return nil, o.reason }
func (o *opaque) Reads(format.Schema) []string       { return []string{o.reason.Error()} }

// refuseOpaque returns nil for a schema that could be parsed.
func refuseOpaque(parsed format.Schema) error {
	if o, is := parsed.(*opaque); is {
		return Refuse(InvalidSchema, "invalid %s schema: %v", o.kind, o.reason)
	}
	return nil
}

// WhyOpaque returns why a schema from an import or its dry run cannot be parsed, or "" if it can.
func (v Vhost) WhyOpaque(ctx context.Context, s Schema, assumed []Assumed) (string, error) {
	v.assumed = &assumed
	parsed, err := v.prepare(ctx, &s)
	if o, is := parsed.(*opaque); is {
		return o.reason.Error(), nil
	}
	return "", err
}
