package message

// A Kafka record with a null value is a tombstone. As an AMQP message it has an empty body and
// HeaderTombstone. When the broker stores that message again, the value is null again, and only
// with that header does a ReservedHeader match a null value. AMQP clients cannot write tombstones.

// IsTombstone reports whether the message's record has a null value.
func (m *Published) IsTombstone() bool {
	if !m.Tombstone || len(m.Body) > 0 {
		return false
	}
	var p Properties
	if p.Parse(m.Properties) != nil {
		return false
	}
	v, _ := p.Headers.Get(HeaderTombstone)
	return v.Type() == TypeBool && v.raw[1] == 1
}

// isTombstoneEntry reports whether an entry of the headers table, with its plain text, marks a
// tombstone.
func isTombstoneEntry(name []byte, letter FieldType, text []byte) bool {
	return letter == TypeBool && string(name) == HeaderTombstone && string(text) == "true"
}
