package object

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
)

// ErrFull means that a batch belongs in the next object. The Writer is unchanged.
var ErrFull = errors.New("the object is full")

// Writer builds one object in memory.
type Writer struct {
	shard   uint64
	first   int64
	end     int64 // the offset after the last batch
	base    int64 // base offset of the last batch
	data    []byte
	blocks  []Block
	scratch record.Scratch
}

// NewWriter begins an object that covers the shard's offsets from first on. It builds in the memory
// of buf, which may be nil.
func NewWriter(shard uint64, first int64, buf []byte) *Writer {
	return &Writer{shard: shard, first: first, end: first, data: buf[:0]}
}

// Size returns the bytes of the batches so far.
func (w *Writer) Size() int { return len(w.data) }

// Add copies a batch into the object. Batches must ascend, and may leave gaps. The first may begin
// before the object's first offset, and always fits.
func (w *Writer) Add(b record.Batch) error {
	if b.LastOffset() < w.end || len(w.blocks) > 0 && b.BaseOffset() < w.end {
		return fmt.Errorf("the batch of offsets %d to %d does not follow offset %d", b.BaseOffset(), b.LastOffset(), w.end-1)
	}
	if len(w.data)+b.Len() > MaxSize {
		return ErrFull
	}
	if n := len(w.blocks); n == 0 || w.blocks[n-1].Size+b.Len() > BlockSize {
		w.blocks = append(w.blocks, Block{Pos: int64(len(w.data)), MaxTime: -1})
	}
	w.data = append(w.data, b.Bytes()...)
	w.base, w.end = b.BaseOffset(), b.LastOffset()+1
	block := &w.blocks[len(w.blocks)-1]
	block.Next = w.end
	block.Size += b.Len()
	block.Records += int64(b.Count())
	block.MaxTime = max(block.MaxTime, w.newest(b))
	return nil
}

// newest returns the batch's newest timestamp. If the header has none, it scans the records.
func (w *Writer) newest(b record.Batch) int64 {
	newest := b.MaxTimestamp()
	if newest < 0 {
		// Ignore decoding errors, because a search by time could not find those records either.
		for it := b.Iter(&w.scratch); it.Next(); {
			newest = max(newest, it.Timestamp())
		}
	}
	return newest
}

// Finish returns the object, which covers the offsets up to next. It must have a batch, and its
// last batch must begin before next. The Writer cannot be used afterwards.
func (w *Writer) Finish(next int64) (data []byte, info Info, err error) {
	if len(w.blocks) == 0 {
		return nil, Info{}, errors.New("an object needs a batch")
	}
	if w.first < 0 || next <= max(w.first, w.base) {
		return nil, Info{}, fmt.Errorf("an object for offsets %d to %d cannot contain a batch at offset %d", w.first, next, w.base)
	}
	w.blocks[len(w.blocks)-1].Next = next
	data = w.data
	info = Info{Shard: w.shard, First: w.first, Next: next, Bytes: int64(len(data)), MaxTime: -1}
	for _, b := range w.blocks {
		data = be.AppendUint64(data, uint64(b.Next))
		data = be.AppendUint64(data, uint64(b.MaxTime))
		data = be.AppendUint64(data, uint64(b.Records))
		data = be.AppendUint32(data, uint32(b.Size))
		data = be.AppendUint32(data, checksum(data[b.Pos:][:b.Size]))
		info.Records += b.Records
		info.MaxTime = max(info.MaxTime, b.MaxTime)
	}
	data = be.AppendUint64(data, w.shard)
	data = be.AppendUint64(data, uint64(w.first))
	data = be.AppendUint32(data, uint32(len(w.blocks)))
	data = be.AppendUint32(data, version)
	data = append(data, magic...)
	index := data[info.Bytes:]
	info.Size, info.IndexSize, info.Sum = int64(len(data)), int32(len(index)), checksum(index)
	return data, info, nil
}
