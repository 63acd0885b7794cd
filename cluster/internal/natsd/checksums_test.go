package natsd

import (
	"bytes"
	"encoding/binary"
	"testing"
)

func TestALongRecordIsTornOnlyIfASectorIsMissing(t *testing.T) {
	t.Parallel()
	const offset, length = 500, 1500
	zeroed := func(from, to int) Fields {
		record := binary.LittleEndian.AppendUint32(nil, length)
		record = append(record, bytes.Repeat([]byte{7}, length-4)...)
		clear(record[from-offset : to-offset])
		return record
	}
	for _, c := range []struct {
		from, to int
		isTorn   bool
	}{{500, 512, true}, {512, 1024, true}, {1536, 2000, true}, {600, 1112, false}, {500, 500, false}} {
		if got := NewRecordHash("store/msgs/1.blk").looksTorn(zeroed(c.from, c.to), offset); got != c.isTorn {
			t.Errorf("zeros from %d to %d count as torn: %v", c.from, c.to, got)
		}
	}
}
