// Package overdue tracks the delayed messages that were already due when a log was restored. The
// lost broker may have delivered them, so queues flag them as redelivered.
//
// These messages are not in their queues yet at the time of the restore. The scheduler therefore
// records when it releases them, and queues flag every message with a timestamp in that period.
// This can include new messages, which is safe: the flag only means "possibly delivered before".
package overdue

import (
	"cmp"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
)

// periodKey holds the three fields of Period as big-endian numbers.
const periodKey = "delay/overdue"

// Period is the time in which overdue messages were released. All times are Unix milliseconds.
type Period struct {
	Restored int64 // 0 if the log was never restored
	from, to int64 // to is excluded
}

// Read returns the period that follows the last restore.
func Read(s *logstore.Store) Period {
	value, _ := s.Get(periodKey)
	if len(value) < 3*8 {
		return Period{}
	}
	field := func(i int) int64 { return int64(binary.BigEndian.Uint64(value[8*i:])) }
	return Period{field(0), field(1), field(2)}
}

// Contains reports whether a record with this timestamp may be an overdue message.
func (p Period) Contains(timestamp int64) bool { return p.from <= timestamp && timestamp < p.to }

// Including returns the period that also contains the timestamp.
func (p Period) Including(timestamp int64) Period {
	return Period{p.Restored, min(cmp.Or(p.from, timestamp), timestamp), max(p.to, timestamp+1)}
}

func (p Period) Put() logstore.Op {
	var value []byte
	for _, field := range []int64{p.Restored, p.from, p.to} {
		value = binary.BigEndian.AppendUint64(value, uint64(field))
	}
	return logstore.Put(periodKey, value)
}
