package polylog

import (
	"github.com/polylog-broker/polylog/gateway/management/confluent"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Decoded is a key or a body as its schema reads it.
type Decoded struct {
	ID    int         `json:"schema_id"`
	Type  schema.Type `json:"schema_type"`
	JSON  string      `json:"json"`  // the start of the JSON text
	Bytes int         `json:"bytes"` // size of the whole JSON text
}

// decode decodes a key or body. It returns nil unless that names a schema that the caller may read.
func (c *call) decode(page *messagePage, t *topic.Topic, rec record.Record) (key, body *Decoded) {
	contents := topic.Contents{Key: rec.Key, Value: rec.Value}
	for it := rec.Headers(); it.Next(); {
		contents.NoteHeader(it.Header().Key, it.Header().Value)
	}
	one := func(payload, header []byte, rule *topic.SchemaRule) *Decoded {
		if payload == nil || c.Schemas == nil {
			return nil
		}
		d := c.Schemas.In(t.Namespace).DecodeBy(c.Ctx, payload, header, rule, func(subject string) bool { return confluent.Sees(c.Principal, subject) })
		if d == nil {
			return nil
		}
		text, _ := page.beginning(d.JSON)
		return &Decoded{d.ID, d.Type, text, len(d.JSON)}
	}
	return one(contents.Key, contents.KeyID, nil), one(contents.Value, contents.ValueID, t.SchemaRule())
}
