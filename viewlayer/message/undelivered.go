package message

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore/record"
)

// These are the headers of a message that the broker has accepted but could not deliver, and keeps.
const (
	undeliveredPrefix = "x-undelivered-"
	undeliveredReason = undeliveredPrefix + "reason"
	undeliveredFrom   = undeliveredPrefix + "from"
	undeliveredTo     = undeliveredPrefix + "to"
	undeliveredFromID = undeliveredPrefix + "from-id"
)

// Undelivered says why a message has not reached its destination.
type Undelivered struct {
	Reason   string
	From, To string // names of queues or exchanges, depending on the reason
	FromID   string // the source topic's ID as text; empty if it has no source topic
}

// UndeliveredWriter writes the headers of undelivered messages. A message that it returns is valid
// until its next call.
type UndeliveredWriter struct {
	headers    TableBuilder
	properties []byte
}

// Mark returns a message with the headers that describe u, in place of any that a publisher has
// written. The error is a *PropertiesError or a *TableError.
func (w *UndeliveredWriter) Mark(m Published, u Undelivered) (Published, error) {
	return w.withOwnHeaders(m, func(b *TableBuilder) {
		b.Text(undeliveredReason, u.Reason)
		b.Text(undeliveredFrom, u.From)
		b.Text(undeliveredTo, u.To)
		if u.FromID != "" {
			b.Text(undeliveredFromID, u.FromID)
		}
	})
}

// Unmark returns a message without the headers of UndeliveredWriter.Mark.
func (m Published) Unmark() (Published, error) {
	return new(UndeliveredWriter).withOwnHeaders(m, func(*TableBuilder) {})
}

// withOwnHeaders replaces the headers of an undelivered message by those that add writes.
func (w *UndeliveredWriter) withOwnHeaders(m Published, add func(*TableBuilder)) (_ Published, err error) {
	var props Properties
	if err := props.Parse(m.Properties); err != nil {
		return m, err
	}
	b := &w.headers
	b.Reset()
	for it := props.Headers.Fields(); props.Has(FlagHeaders) && it.Next(); {
		if name := string(it.Field().Name); !strings.HasPrefix(name, undeliveredPrefix) {
			b.Value(name, it.Field().Value)
		}
	}
	add(b)
	if props.Headers, err = b.Table(); err != nil {
		return m, err
	}
	props.Flags |= FlagHeaders
	if props.Headers.IsEmpty() {
		props.Flags &^= FlagHeaders
	}
	w.properties, err = props.AppendTo(w.properties[:0])
	m.Properties = w.properties
	m.Addressed, m.Stamp = true, nil // the message goes to a different topic than its own
	return m, err
}

// UndeliveredOf reads the headers of UndeliveredWriter.Mark from a record. Any publisher can write
// such headers, so they are trusted only in the queue that the broker alone writes to.
func UndeliveredOf(rec record.Record) (u Undelivered) {
	for it := rec.Headers(); it.Next(); {
		switch h := it.Header(); string(h.Key) {
		case undeliveredReason:
			u.Reason = string(h.Value)
		case undeliveredFrom:
			u.From = string(h.Value)
		case undeliveredTo:
			u.To = string(h.Value)
		case undeliveredFromID:
			u.FromID = string(h.Value)
		}
	}
	return u
}

// Again returns the message that stores a record once more, as an AMQP consumer of the origin would
// get it. The message is valid until the converter's next call, and only while the record is valid.
func (c *Converter) Again(rec record.Record, ts int64, o Origin) (Published, error) {
	var d Delivered
	err := c.toRepublish(rec, ts, o, &d)
	return Published{
		Exchange: d.Exchange, RoutingKey: d.RoutingKey, Properties: d.Properties, Body: d.Body,
		Addressed: true, Blind: d.blind, Chain: ChainOf(rec), Tombstone: rec.Value == nil,
	}, err
}
