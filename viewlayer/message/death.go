package message

import "github.com/polylog-broker/polylog/logstore/record"

// HeaderDeath is the header that holds a dead letter's history, as in RabbitMQ: an array with one
// table for each queue and reason, the most recent first.
const HeaderDeath = "x-death"

// Reason is why a message left its queue without being acknowledged.
type Reason uint8

// The reasons of dead letters. Reasons is their number.
const (
	Rejected Reason = iota
	Expired
	MaxLength
	DeliveryLimit
	Reasons
)

// String returns the reason's name in HeaderDeath.
func (r Reason) String() string {
	return [Reasons]string{"rejected", "expired", "maxlen", "delivery_limit"}[r]
}

// Death describes where and why a message was dead-lettered, and where it goes.
type Death struct {
	Origin     Origin
	Reason     Reason
	Time       int64 // Unix ms
	Exchange   []byte
	RoutingKey []byte // nil: the message keeps its routing key and those of CC and BCC
	// Annotations are headers that the rejecting consumer adds or replaces. Only names that begin with
	// "x-" are used, except those that hold the dead-letter history.
	Annotations Table
}

// annotates reports whether a header of the dead letter is taken from the annotations.
func (d *Death) annotates(name []byte) bool {
	return mayAnnotate(name) && d.Annotations.has(name)
}

// deathHeaders name the headers that repeat one death as plain texts.
type deathHeaders struct{ reason, queue, exchange string }

var (
	firstDeath = deathHeaders{"x-first-death-reason", "x-first-death-queue", "x-first-death-exchange"}
	lastDeath  = deathHeaders{"x-last-death-reason", "x-last-death-queue", "x-last-death-exchange"}
)

func (h *deathHeaders) has(name []byte) bool {
	return string(name) == h.reason || string(name) == h.queue || string(name) == h.exchange
}

// LetterWriter turns stored messages into dead letters. It belongs to one goroutine, and its zero
// value is ready.
type LetterWriter struct {
	converter  Converter
	message    Delivered
	properties Properties
	headers    TableBuilder
	encoded    []byte
	chain      Chain // the chain of the message being dead-lettered
}

// Write makes p the dead letter of a record: the message that an AMQP consumer would get, with the
// death in its headers and without its expiration. p is valid until the next call, and only while
// the record is valid. An error means that the headers have become too large.
func (w *LetterWriter) Write(rec record.Record, ts int64, d *Death, p *Published) (err error) {
	if err := w.converter.toRepublish(rec, ts, d.Origin, &w.message); err != nil {
		return err
	}
	props := &w.properties
	props.Headers = Table{} // Parse keeps the values of properties that are absent
	if err := props.Parse(w.message.Properties); err != nil {
		return err
	}
	w.chain = ChainOf(rec)
	w.writeHeaders(d)
	if props.Headers, err = w.headers.Table(); err != nil {
		return err
	}
	props.Flags = props.Flags&^FlagExpiration | FlagHeaders
	w.encoded, err = props.AppendTo(w.encoded[:0])
	*p = Published{Exchange: d.Exchange, RoutingKey: d.RoutingKey, Properties: w.encoded, Body: w.message.Body, Addressed: true}
	p.Chain, p.Tombstone = w.chain.after(d.Reason), rec.Value == nil
	if d.RoutingKey == nil {
		p.RoutingKey = w.message.RoutingKey
	} else if props.Headers.has(ccName) {
		p.Chain |= IgnoreCC
	}
	return err
}

func (w *LetterWriter) writeHeaders(d *Death) {
	w.headers.Reset()
	_, diedBefore := w.properties.Headers.Get(firstDeath.reason)
	for it := w.properties.Headers.Fields(); it.Next(); {
		switch f := it.Field(); {
		case string(f.Name) == HeaderDeath, lastDeath.has(f.Name), !diedBefore && firstDeath.has(f.Name):
		case d.annotates(f.Name):
		default:
			w.headers.Value(string(f.Name), f.Value)
		}
	}
	for it := d.Annotations.Fields(); it.Next(); {
		if f := it.Field(); d.annotates(f.Name) {
			w.headers.Value(string(f.Name), f.Value)
		}
	}
	if w.message.blind != nil && d.RoutingKey == nil {
		w.message.blind.writeHeader(&w.headers) // routing removes it again
	}
	w.writeHistory(d)
	if !diedBefore {
		w.writeSummary(&firstDeath, d)
	}
	w.writeSummary(&lastDeath, d)
}

func (w *LetterWriter) writeSummary(names *deathHeaders, d *Death) {
	w.headers.Text(names.reason, d.Reason.String())
	w.headers.Text(names.queue, d.Origin.Topic)
	w.headers.Text(names.exchange, string(w.message.Exchange))
}

// writeHistory writes HeaderDeath. A second death in the same queue for the same reason raises the
// count of the first one's entry, and moves that entry to the front.
func (w *LetterWriter) writeHistory(d *Death) {
	b, history := &w.headers, arrayOf(w.properties.Headers, HeaderDeath)
	var earlier Table
	var count int64
	for it := history.Values(); it.Next(); {
		if entry, _ := it.Value().Table(); d.repeats(entry) {
			value, _ := entry.Get("count")
			n, _ := value.Int()
			earlier, count = entry, count+max(n, 1)
		}
	}
	b.OpenArray(HeaderDeath)
	b.OpenTable("")
	b.Int64("count", count+1)
	if earlier.IsEmpty() {
		w.writeEntry(d)
	}
	for it := earlier.Fields(); it.Next(); {
		if f := it.Field(); string(f.Name) != "count" {
			b.Value(string(f.Name), f.Value)
		}
	}
	b.Close()
	for it := history.Values(); it.Next(); {
		if entry, ok := it.Value().Table(); ok && !d.repeats(entry) {
			b.Value("", it.Value())
		}
	}
	b.Close()
}

func (d *Death) repeats(entry Table) bool {
	return hasText(entry, "queue", d.Origin.Topic) && hasText(entry, "reason", d.Reason.String())
}

func (w *LetterWriter) writeEntry(d *Death) {
	b := &w.headers
	b.Text("reason", d.Reason.String())
	b.Text("queue", d.Origin.Topic)
	b.Timestamp("time", uint64(d.Time/1000))
	b.Text("exchange", string(w.message.Exchange))
	b.OpenArray("routing-keys")
	b.Text("", string(w.message.RoutingKey))
	for it := arrayOf(w.properties.Headers, "CC").Values(); w.chain&IgnoreCC == 0 && it.Next(); {
		if key, ok := it.Value().Text(); ok {
			b.Text("", string(key))
		}
	}
	b.Close()
	if w.properties.Has(FlagExpiration) {
		b.Text("original-expiration", string(w.properties.Expiration))
	}
}

// arrayOf returns a field's array, or an empty one if the field is absent or has another type.
func arrayOf(t Table, name string) Array {
	v, _ := t.Get(name)
	a, _ := v.Array()
	return a
}

func hasText(t Table, name, want string) bool {
	v, _ := t.Get(name)
	text, ok := v.Text()
	return ok && string(text) == want
}
