package message

import (
	"encoding/binary"
	"math"

	"github.com/polylog-broker/polylog/logstore/record"
)

// MovedHeader is the name of the header that marks a record that was requeued at the tail of its
// shard. It is the record's first header:
//
//	uint8    version, see ownheader.go
//	uvarint  first offset: where the record was before it was ever moved
//	uvarint  how often it was returned
//	uvarint  how often its delivery failed
//	table    its consumers' annotations; only if it has some
const MovedHeader = "_moved"

var movedName = []byte(MovedHeader)

// Moved holds the state that a record keeps when it is requeued at the tail.
type Moved struct {
	First    int64  // its original offset, 0 or more
	Acquired uint32 // times it was requeued
	Failed   uint32 // times its delivery failed
	// Annotations are the bytes of a table from Annotate, or empty.
	Annotations string
}

// AppendMoved appends a record unchanged, except that m replaces any earlier mark. The error is a
// *TooLargeError if the batch is full, and the batch is then unchanged.
func (c *Converter) AppendMoved(b *record.Builder, rec record.Record, ts int64, m Moved) error {
	c.meta = append(c.meta[:0], c.ownVersion())
	c.meta = binary.AppendUvarint(c.meta, uint64(m.First))
	c.meta = binary.AppendUvarint(c.meta, uint64(m.Acquired))
	c.meta = binary.AppendUvarint(c.meta, uint64(m.Failed))
	c.meta = append(c.meta, m.Annotations...)
	c.headers = append(c.headers[:0], record.RecordHeader{Key: movedName, Value: c.ownValue()})
	it := rec.Headers()
	for first := true; it.Next(); first = false {
		if first {
			if _, _, again := parseMoved(it.Header()); again {
				continue
			}
		}
		c.headers = append(c.headers, it.Header())
	}
	return ChainOf(rec).mark(b, appendRecord(b, ts, rec.Key, rec.Value, c.headers))
}

// MovedOf returns the mark of a record that was moved. A mark that a Screen has flagged as copied
// does not count. Before revision 5, a mark that a Kafka producer copied has no flag. It can be
// recognized only if First is at or above the record's own offset, and not by its counters.
func MovedOf(rec record.Record) (m Moved, ok bool) {
	it := rec.Headers()
	if !it.Next() {
		return Moved{}, false
	}
	if m, copied, ok := parseMoved(it.Header()); ok && !copied {
		return m, true
	}
	return Moved{}, false
}

func parseMoved(h record.RecordHeader) (m Moved, copied, ok bool) {
	if string(h.Key) != MovedHeader {
		return Moved{}, false, false
	}
	var space [1 + 3*binary.MaxVarintLen64]byte
	r, version, written, copied := openMarked(h.Value, space[:], movedOne)
	if written != version {
		return Moved{}, false, false
	}
	first, acquired, failed := r.uvarint(), r.uvarint(), r.uvarint()
	if r.bad || !isSized(r.b) || first > math.MaxInt64 || acquired > math.MaxUint32 || failed > math.MaxUint32 {
		return Moved{}, false, false
	}
	return Moved{int64(first), uint32(acquired), uint32(failed), string(r.b)}, copied, true
}

// isSized reports whether the end of a layout is empty, or begins with the length of its rest.
func isSized(b []byte) bool {
	return len(b) == 0 || len(b) > 4 && int64(binary.BigEndian.Uint32(b)) == int64(len(b)-4)
}
