// Package partition reads messages from a topic partition. It is the views' only read path for
// client records, so it enforces the visibility rules in one place. Consumers never see transaction
// markers, records of open or aborted Kafka transactions, or records before the requested offset.
//
// Start with reader.go. transactions.go defines the keys that track which records are committed.
package partition

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
)

// Reader loads a chunk of a partition and iterates over its messages. It reuses its memory, and is
// not safe for concurrent use. The zero value is ready to use.
//
//	more, err := r.Load(store, shard, from, bytes)
//	for r.NextBatch(true) {
//		for r.Next() {
//			use(r.Offset(), r.Record())
//		}
//	}
//	from, err = r.Resume(), r.Err()
//
// A record is valid until the next Load. A record of a compressed batch is valid only until the
// next compressed batch begins, unless KeepBatches is set.
type Reader struct {
	// Memory, if set, is charged for loaded and decompressed data. If it runs out, the error is
	// budget.ErrShort.
	Memory *budget.Reservation
	// KeepBatches decompresses each batch into a separate buffer.
	KeepBatches bool
	// NoWait makes a load fail instead of waiting for the bucket; see IsRemote.
	NoWait bool
	// NoDownload makes a load fail instead of starting a download from the bucket.
	NoDownload bool
	// HeadersOnly avoids downloading a direct topic's recent batches (at or above Store.Floor). Next
	// skips their messages, so do not use it for delivery. Absent returns their headers.
	HeadersOnly bool
	// PassOpen skips the batches of open transactions instead of stopping at them. The caller never
	// sees those batches, so do not use it for delivery.
	PassOpen bool
	// ReadOpen reads the batches of open transactions like committed ones. Do not use it for delivery.
	ReadOpen bool
	// Before, if above 0, excludes batches that start at or after this offset.
	Before int64
	// PassesBatches must be set to use Batches. A load then removes deleted records from each batch.
	PassesBatches bool

	buffer  logstore.Buffer
	scratch []*record.Scratch
	used    int            // number of scratch buffers in use for this chunk
	pending []record.Batch // batches that NextBatch has not reached yet
	hidden  []logstore.Range
	deleted []logstore.Range // the records that Next skips; see logstore.Buffer.KeepDeleted
	records record.Iter
	current begunBatch
	from    int64
	end     int64 // end offset of the chunk
}

// begunBatch is the current batch's state when NextBatch opened it.
type begunBatch struct {
	shard   logstore.Shard
	offsets logstore.Range // empty if there is no current batch
	records record.Iter
	deleted []logstore.Range
	passed  int64 // an offset that Next has not reached yet
}

// ReadUnsynced sets logstore.Buffer.Unsynced for the following loads.
func (r *Reader) ReadUnsynced(on bool) { r.buffer.Unsynced = on }

// Load reads roughly the given number of bytes, and at least one batch, starting at offset from. It
// skips trimmed offsets. more is false at the end of the partition, and at an open transaction
// unless PassOpen is set. It returns the same errors as logstore.Store.Read.
func (r *Reader) Load(s *logstore.Store, sh logstore.Shard, from int64, bytes int) (more bool, err error) {
	r.prepare()
	chunk, more, err := s.ReadFrom(sh, from, bytes, &r.buffer)
	held := r.start(s, sh, chunk, from)
	return more && (!held || r.end > from), err
}

// LoadAt is like Load, but does not skip trimmed offsets. It returns a *logstore.OffsetRangeError
// if from is outside the partition's bounds.
func (r *Reader) LoadAt(s *logstore.Store, sh logstore.Shard, from int64, bytes int) error {
	r.prepare()
	chunk, err := s.Read(sh, from, bytes, &r.buffer)
	r.start(s, sh, chunk, from)
	return err
}

// LoadWithDeleted is like LoadAt, but includes recently deleted messages. It returns the same
// errors as logstore.Store.ReadWithDeleted.
func (r *Reader) LoadWithDeleted(s *logstore.Store, sh logstore.Shard, from int64, bytes int) error {
	r.prepare()
	chunk, err := s.ReadWithDeleted(sh, from, bytes, &r.buffer)
	r.start(s, sh, chunk, from)
	return err
}

func (r *Reader) prepare() {
	r.buffer.Memory, r.buffer.NoWait, r.buffer.NoDownload = r.Memory, r.NoWait, r.NoDownload
	r.buffer.KeepDeleted, r.buffer.Before, r.buffer.HeadersOnly = !r.PassesBatches, r.Before, r.HeadersOnly
}

// start prepares to iterate over a chunk, and reports whether an open transaction truncated it.
// Only transactional batches need a key lookup.
func (r *Reader) start(s *logstore.Store, sh logstore.Shard, chunk logstore.Chunk, from int64) (held bool) {
	r.buffer.Memory = nil // the reservation may go back to a pool
	r.pending, r.records, r.used = chunk.Batches[:0], record.Iter{}, 0
	r.deleted, r.current = chunk.Deleted, begunBatch{shard: sh}
	r.from, r.end, r.hidden = from, max(chunk.Next, from), r.hidden[:0]
	for _, b := range chunk.Batches {
		open := b.Transactional() && !b.Control() && !r.ReadOpen && isOpen(s, sh, b)
		if open && !r.PassOpen {
			r.end = max(b.BaseOffset(), from)
			return true
		}
		if _, aborted := AbortedSince(s, sh, b); open || aborted || b.Control() {
			r.hidden = append(r.hidden, logstore.Range{From: b.BaseOffset(), To: b.LastOffset() + 1})
		} else {
			r.pending = append(r.pending, b)
		}
	}
	return false
}

// Batches returns the chunk's batches and end offset. It requires PassesBatches. The first batch
// may start before the requested offset.
func (r *Reader) Batches() (batches []record.Batch, end int64) { return r.pending, r.end }

// Hidden returns the offsets of the chunk's markers and aborted batches, in ascending order. With
// PassOpen, it includes the batches of open transactions.
func (r *Reader) Hidden() []logstore.Range { return r.hidden }

// Absent returns the next batch's header if HeadersOnly omitted its records.
func (r *Reader) Absent() (header record.Batch, isAbsent bool) {
	if len(r.pending) == 0 || !r.pending[0].IsRemoteRef() {
		return record.Batch{}, false
	}
	return r.pending[0], true
}

// NextBatch advances to the next batch. It returns false at the end of the chunk, after an error,
// and at a compressed batch unless mayDecompress is set.
func (r *Reader) NextBatch(mayDecompress bool) bool {
	if len(r.pending) == 0 || r.Err() != nil {
		return false
	}
	b := r.pending[0]
	switch {
	case b.Codec() == record.None:
		r.records = b.Iter(nil)
	case r.HeadersOnly && b.IsRemoteRef():
		r.records = record.Iter{}
	case mayDecompress:
		r.decompress(b)
	default:
		return false
	}
	r.pending = r.pending[1:]
	r.current = begunBatch{
		shard: r.current.shard, offsets: logstore.Range{From: b.BaseOffset(), To: b.LastOffset() + 1}, records: r.records, deleted: r.deleted,
	}
	return true
}

// Revisit seeks to the start of the range if the current batch contains all of it, which avoids
// reading and decompressing the batch again. Next then returns the messages as of the load,
// including any deleted since.
func (r *Reader) Revisit(sh logstore.Shard, offsets logstore.Range) bool {
	c := &r.current
	if c.shard != sh || offsets.From < c.offsets.From || offsets.To > c.offsets.To || r.Err() != nil {
		return false
	}
	if offsets.From < c.passed {
		r.records, r.deleted, c.passed = c.records, c.deleted, 0
	}
	r.from = offsets.From
	return true
}

func (r *Reader) decompress(b record.Batch) {
	if r.used == len(r.scratch) {
		r.scratch = append(r.scratch, new(record.Scratch))
	}
	s := r.scratch[r.used]
	if r.KeepBatches {
		r.used++
	}
	s.Memory = r.Memory
	r.records = b.Iter(s)
	s.Memory = nil
}

// Next moves to the next message of the current batch, and reports whether there is one.
func (r *Reader) Next() bool {
	for r.records.Next() {
		offset := r.records.Offset()
		r.current.passed = offset + 1
		for len(r.deleted) > 0 && r.deleted[0].To <= offset {
			r.deleted = r.deleted[1:]
		}
		if offset >= r.from && (len(r.deleted) == 0 || offset < r.deleted[0].From) {
			return true
		}
	}
	return false
}

func (r *Reader) Record() record.Record { return r.records.Record() }

// Current returns an iterator positioned at the current message. The caller must not advance it.
func (r *Reader) Current() *record.Iter { return &r.records }

func (r *Reader) Offset() int64 { return r.records.Offset() }

// Timestamp returns the time of the current message in Unix milliseconds.
func (r *Reader) Timestamp() int64 { return r.records.Timestamp() }

// Err returns the error that has ended the iteration, if any.
func (r *Reader) Err() error { return r.records.Err() }

// Resume returns the offset for the next load, after the batches that NextBatch has opened.
func (r *Reader) Resume() int64 {
	if len(r.pending) > 0 {
		return max(r.pending[0].BaseOffset(), r.from)
	}
	return r.end
}

// Pending returns the stored size and record count of the remaining batches, including deleted
// records.
func (r *Reader) Pending() (bytes, records int64) {
	for _, b := range r.pending {
		bytes, records = bytes+int64(b.Len()), records+int64(b.Count())
	}
	return bytes, records
}

func (r *Reader) Size() int {
	n := r.buffer.Size()
	for _, s := range r.scratch {
		n += s.Size()
	}
	return n
}
