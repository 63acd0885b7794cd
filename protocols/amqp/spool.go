package amqp

import "github.com/polylog-broker/polylog/viewlayer/message"

// spool keeps copies of messages as they were published, so that they can be routed later. The
// zero value is empty.
type spool struct {
	bytes   []byte
	entries []spoolEntry
}

// publication is a message with how it was published.
type publication struct {
	message.Published
	ch        *channel
	mandatory bool
	sequence  uint64 // of its confirm; 0 if none is due
}

type spoolEntry struct {
	ch                              *channel
	mandatory                       bool
	sequence                        uint64
	exchange, key, properties, body int // their lengths in bytes
}

func (s *spool) add(m *publication) {
	s.bytes = append(append(s.bytes, m.Exchange...), m.RoutingKey...)
	s.bytes = append(append(s.bytes, m.Properties...), m.Body...)
	s.entries = append(s.entries, spoolEntry{
		m.ch, m.mandatory, m.sequence, len(m.Exchange), len(m.RoutingKey), len(m.Properties), len(m.Body),
	})
}

// all iterates over the messages in order. Each is valid until the next one.
func (s *spool) all(yield func(*publication) bool) {
	rest := s.bytes
	cut := func(n int) (b []byte) {
		b, rest = rest[:n:n], rest[n:]
		return b
	}
	var m publication
	for _, e := range s.entries {
		m.ch, m.mandatory, m.sequence = e.ch, e.mandatory, e.sequence
		m.Exchange, m.RoutingKey, m.Properties, m.Body = cut(e.exchange), cut(e.key), cut(e.properties), cut(e.body)
		if !yield(&m) {
			return
		}
	}
}

func (s *spool) reset() {
	clear(s.entries)
	s.bytes, s.entries = s.bytes[:0], s.entries[:0]
}
