package topic

import "encoding/binary"

// mark records that an event had happened to all offsets below end by a time in Unix milliseconds.
type mark struct{ end, at int64 }

// timeline tracks which offsets of a partition had an event, such as their arrival or first
// compaction, at least a given time ago. It may report an offset late, but never early. Its marks
// ascend in offset and in time.
type timeline []mark

// marksPerWait bounds the marks of a timeline, and how often one is added. As a result, an offset
// can be reported late by up to 1/marksPerWait of the wait.
const marksPerWait = 32

// note records that the event has happened to all offsets below end. It does nothing while the
// last mark is recent, so the caller repeats the call at every sweep.
func (l *timeline) note(end, now, wait int64) {
	if n := len(*l); end > 0 && (n == 0 || end > (*l)[n-1].end && now-(*l)[n-1].at >= wait/marksPerWait) {
		*l = append(*l, mark{end, now})
	}
}

// due returns the offset below which the wait is over, and drops the marks before that offset's.
func (l *timeline) due(now, wait int64) (end int64) {
	for rest := *l; len(rest) > 0 && now-rest[0].at >= wait; rest = rest[1:] {
		end, *l = rest[0].end, rest
	}
	return end
}

// appendTo encodes the number of marks as a uvarint, then each mark's offset and time as varints,
// both as the difference from the mark before.
func (l timeline) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(l)))
	var last mark
	for _, m := range l {
		b = binary.AppendVarint(binary.AppendVarint(b, m.end-last.end), m.at-last.at)
		last = m
	}
	return b
}

func (r *valueReader) timeline() (l timeline) {
	var m mark
	for n := r.uvarint(); n > 0 && r.err == nil; n-- {
		m = mark{m.end + r.varint(), m.at + r.varint()}
		l = append(l, m)
	}
	return l
}
