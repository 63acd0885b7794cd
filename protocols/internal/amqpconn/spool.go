package amqpconn

import "github.com/polylog-broker/polylog/viewlayer/message"

// Spool keeps copies of messages as they were published, so that they can be routed later. Each
// has a note of type T. The zero value is empty.
type Spool[T any] struct {
	bytes   []byte
	entries []spoolEntry[T]
}

type spoolEntry[T any] struct {
	lengths [4]int // lengths of the exchange, the routing key, the properties and the body
	due     int64
	sender  *message.Sender
	note    T

	optional, alsoByName bool
}

// Add copies a message.
func (s *Spool[T]) Add(m *message.Published, note T) {
	e := spoolEntry[T]{note: note, due: m.Due, sender: m.Sender, optional: m.Optional, alsoByName: m.AlsoByName}
	for i, part := range [...][]byte{m.Exchange, m.RoutingKey, m.Properties, m.Body} {
		s.bytes, e.lengths[i] = append(s.bytes, part...), len(part)
	}
	s.entries = append(s.entries, e)
}

func (s *Spool[T]) Len() int { return len(s.entries) }

// All iterates over the messages in order, with their notes. Each message is valid until the next
// iteration.
func (s *Spool[T]) All(yield func(*message.Published, T) bool) {
	rest := s.bytes
	var m message.Published
	for _, e := range s.entries {
		for i, part := range [...]*[]byte{&m.Exchange, &m.RoutingKey, &m.Properties, &m.Body} {
			n := e.lengths[i]
			*part, rest = rest[:n:n], rest[n:]
		}
		m.Due, m.Sender, m.Optional, m.AlsoByName = e.due, e.sender, e.optional, e.alsoByName
		if !yield(&m, e.note) {
			return
		}
	}
}

func (s *Spool[T]) reset() {
	clear(s.entries)
	s.bytes, s.entries = s.bytes[:0], s.entries[:0]
}
