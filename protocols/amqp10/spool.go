package amqp10

import "github.com/polylog-broker/polylog/viewlayer/message"

// spool keeps copies of messages as they were published, so that they can be routed later. The zero
// value is empty.
type spool struct {
	bytes   []byte
	entries []spoolEntry
}

type spoolEntry struct {
	lengths [4]int // of the exchange, the routing key, the properties and the body
	due     int64
	from    sender
}

// sender is the publisher of a spooled message.
type sender struct {
	l       *link
	receipt int32 // its index in the gathering, or noReceipt
}

func (s *spool) add(m *message.Published, from sender) {
	e := spoolEntry{from: from, due: m.Due}
	for i, part := range [...][]byte{m.Exchange, m.RoutingKey, m.Properties, m.Body} {
		s.bytes, e.lengths[i] = append(s.bytes, part...), len(part)
	}
	s.entries = append(s.entries, e)
}

// all iterates over the messages in order, with their senders. Each is valid until the next one.
func (s *spool) all(yield func(*message.Published, sender) bool) {
	rest := s.bytes
	var m message.Published
	for _, e := range s.entries {
		for i, part := range [...]*[]byte{&m.Exchange, &m.RoutingKey, &m.Properties, &m.Body} {
			n := e.lengths[i]
			*part, rest = rest[:n:n], rest[n:]
		}
		m.Due = e.due
		if !yield(&m, e.from) {
			return
		}
	}
}

func (s *spool) reset() {
	clear(s.entries)
	s.bytes, s.entries = s.bytes[:0], s.entries[:0]
}
