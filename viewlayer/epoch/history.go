package epoch

import (
	"encoding/binary"
	"slices"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// History says in which epoch the records of a partition were written.
type History struct {
	current int32
	ends    []end // the ends of the earlier epochs that have records here, ascending
}

// end is the offset after the last record of an epoch.
type end struct {
	epoch  int32
	offset int64
}

// endsMax bounds a history. Beyond it the two oldest epochs count as one.
const endsMax = 32

// At returns the epoch of an offset.
func (h History) At(offset int64) int32 {
	for _, e := range h.ends {
		if offset < e.offset {
			return e.epoch
		}
	}
	return h.current
}

// EndOf returns the offset at which an epoch has ended. The current one ends at next.
func (h History) EndOf(epoch int32, next int64) int64 {
	if epoch >= h.current {
		return next
	}
	for _, e := range slices.Backward(h.ends) {
		if e.epoch <= epoch {
			return min(e.offset, next)
		}
	}
	return 0
}

// Stamp writes the leader epoch into each batch that was read from the partition.
func (h History) Stamp(batches ...record.Batch) {
	if h.current == 0 {
		return
	}
	for _, b := range batches {
		record.SetBase(b.Bytes(), b.BaseOffset(), h.At(b.BaseOffset()))
	}
}

// begin returns the offset at which the current epoch has begun.
func (h History) begin() int64 {
	if len(h.ends) == 0 {
		return 0
	}
	return h.ends[len(h.ends)-1].offset
}

// endedAt returns the history after the end of the current epoch.
func (h History) endedAt(offset int64) History {
	if h.ends = append(h.ends, end{h.current, offset}); len(h.ends) > endsMax {
		h.ends[1].epoch = h.ends[0].epoch
		h.ends = h.ends[1:]
	}
	return h
}

func (h History) encode() []byte {
	b := binary.AppendUvarint([]byte{valueVersion}, uint64(len(h.ends)))
	for _, e := range h.ends {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(e.epoch)), uint64(e.offset))
	}
	return b
}

// decodeEnds decodes what it can. A partial result makes clients reread, but not miss, records.
func decodeEnds(key string, value []byte) (ends []end) {
	r := stored.Read(key, value, valueVersion)
	for n := r.Uvarint(); n > 0 && r.OK(); n-- {
		if e := (end{int32(r.Uvarint()), int64(r.Uvarint())}); r.OK() {
			ends = append(ends, e)
		}
	}
	return ends
}
