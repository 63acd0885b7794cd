package message

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore/record"
)

// HeaderPriority is the Kafka header and MQTT user property that sets a message's priority, in
// decimal digits. The last valid one counts.
const HeaderPriority = "x-priority"

// NoPriority is the priority of a message that has none.
const NoPriority = -1

// Priority returns the priority property. Malformed properties have none.
func (m *Published) Priority() int {
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&FlagPriority == 0 {
		return NoPriority
	}
	var p Properties
	if p.Parse(m.Properties) != nil {
		return NoPriority
	}
	return int(p.Priority)
}

// Priority returns the priority that the user properties set.
func (m *MQTT) Priority() int {
	for _, h := range slices.Backward(m.User) {
		if priority := parsePriority(h); priority != NoPriority {
			return priority
		}
	}
	return NoPriority
}

// PriorityOf returns the priority of a stored message: its property if it came from AMQP, and
// otherwise its HeaderPriority.
func PriorityOf(rec record.Record) int {
	var space [reservedSpace]byte
	if e := judge(&rec, space[:], nil, nil); e.source == fromAMQP {
		return e.amqp.priority
	}
	return priorityAmong(rec.Headers())
}

func priorityAmong(it record.HeaderIter) int {
	last := NoPriority
	for it.Next() {
		if priority := parsePriority(it.Header()); priority != NoPriority {
			last = priority
		}
	}
	return last
}

// parsePriority returns the priority that a header sets. A number above 255 counts as 255.
func parsePriority(h record.RecordHeader) (priority int) {
	if string(h.Key) != HeaderPriority || len(h.Value) == 0 {
		return NoPriority
	}
	for _, digit := range h.Value {
		if digit < '0' || digit > '9' {
			return NoPriority
		}
		priority = min(10*priority+int(digit-'0'), math.MaxUint8)
	}
	return priority
}
