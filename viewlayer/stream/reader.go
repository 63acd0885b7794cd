// Package stream reads a retained topic like a RabbitMQ stream: from a chosen position, across all
// partitions, and without modifying the log.
//
// A reader returns each partition's messages in order, and repeats none unless it is rewound. It
// skips messages that retention or compaction has already removed. Its position is not persisted.
//
// Start with reader.go. start.go and filter.go interpret a consumer's arguments.
package stream

import (
	"context"
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	// readBytes is how much is read from a partition before the next one has its turn.
	readBytes = 128 << 10
	// peekMax bounds the records that one Peek decodes.
	peekMax = 256
)

// Message is a record and its position.
type Message struct {
	Record            record.Record
	Timestamp, Offset int64
	Partition         int32
}

// Reader is one consumer's position in a topic. It belongs to one goroutine.
type Reader struct {
	store   *logstore.Store
	shards  []logstore.Shard
	filter  Filter
	offsets []int64 // for each partition, the first offset that is not decoded
	part    int     // the partition that was read last
	readAhead

	passed   []int64 // for each partition, the offset up to which removed records are counted
	missed   int64   // removed records below passed
	reported int64   // the total that TakeMissed has returned

	loading *budget.Reservation // accounts for readAhead while the reader is active
	kept    *budget.Account     // accounts for readAhead during a pause
}

type readAhead struct {
	records partition.Reader
	decoded []Message
	ahead   []Message // the unconsumed suffix of decoded

	missedBefore []int64 // Reader.missed at each message of decoded
}

// Open returns a reader at a start. Errors are those of logstore.Store.Read.
func Open(ctx context.Context, s *logstore.Store, t *topic.Topic, start Start, filter Filter) (_ *Reader, err error) {
	r := &Reader{store: s, shards: t.Shards, filter: filter, offsets: make([]int64, len(t.Shards))}
	r.loading = s.Memory().Reservation(budget.Outgoing, 2) // the records, and their frames
	r.kept = s.Memory().Account(budget.ReadAhead, nil)
	err = s.SearchEach(t.Shards, func(i int) (err error) {
		r.offsets[i], err = start[i].resolve(ctx, s, t.Shards[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	r.passed = slices.Clone(r.offsets)
	return r, nil
}

// SkipBelow makes a new reader start no earlier than these offsets, one for each partition.
func (r *Reader) SkipBelow(first []int64) {
	for part, offset := range first[:min(len(first), len(r.offsets))] {
		r.offsets[part] = max(r.offsets[part], offset)
		r.passed[part] = r.offsets[part]
	}
}

// Grow adds the partitions that the topic has gained. The reader reads them from their beginning.
func (r *Reader) Grow(t *topic.Topic) {
	if added := len(t.Shards) - len(r.shards); added > 0 {
		r.shards, r.offsets = t.Shards, append(r.offsets, make([]int64, added)...)
		r.passed = append(r.passed, make([]int64, added)...)
	}
}

// Peek returns the next messages, which are valid until the next Peek, Pause or Rest. It does a
// bounded amount of work, so it may return none before the reader is at the end of all partitions.
// It waits if the memory budget is exhausted. A deleted topic gives a *logstore.UnknownShardError.
// It does not wait for the bucket. If no other partition has messages, the error is a
// *logstore.NotYetError or a *logstore.BucketError, and a later Peek continues at the same
// position.
func (r *Reader) Peek(ctx context.Context) (messages []Message, atEnd bool, err error) {
	if len(r.ahead) > 0 {
		return r.ahead, false, nil
	}
	decoded, err := r.decode()
	if err == nil && decoded == 0 {
		atEnd, err = r.read()
	}
	if errors.Is(err, budget.ErrShort) {
		r.dropAhead()
		err = r.loading.Await(ctx)
	}
	return r.ahead, atEnd, err
}

// Advance consumes the first n messages that Peek has returned.
func (r *Reader) Advance(n int) { r.ahead = r.ahead[n:] }

// Rewind makes the reader continue at an offset of a partition, unless it has not reached that
// offset.
func (r *Reader) Rewind(partition int32, offset int64) {
	r.dropAhead()
	r.offsets[partition] = min(r.offsets[partition], offset)
}

// TakeMissed returns how many removed records the reader has skipped since the last call.
func (r *Reader) TakeMissed() (n int64) {
	n = max(r.missed-r.reported, 0)
	r.reported += n
	return n
}

// skipTo notes that the current partition has no further message before an offset.
func (r *Reader) skipTo(offset int64) {
	if from := r.passed[r.part]; from < offset {
		r.missed += partition.Removed(r.store, r.shards[r.part], from, offset)
		r.passed[r.part] = offset
	}
}

// Rest frees the reader's memory. Peek then reads the unconsumed messages again.
// The owner calls Rest when it is done with the reader.
func (r *Reader) Rest() {
	r.dropAhead()
	r.loading.Release()
}

// Pause is called before the owner waits. The reader keeps its memory only if the budget has free
// capacity.
func (r *Reader) Pause() {
	r.loading.Release()
	if !r.kept.TrySet(r.records.Size()) {
		r.dropAhead()
	}
}

func (r *Reader) dropAhead() {
	r.kept.Set(0)
	if len(r.ahead) > 0 {
		// These messages may be removed before they are read again, so rewind the count too.
		r.offsets[r.part], r.passed[r.part] = r.ahead[0].Offset, r.ahead[0].Offset
		r.missed = r.missedBefore[len(r.decoded)-len(r.ahead)]
	}
	r.readAhead = readAhead{}
}

// decode fills r.ahead from the chunk, and returns how many records it has examined.
func (r *Reader) decode() (n int, err error) {
	r.decoded, r.missedBefore = r.decoded[:0], r.missedBefore[:0]
	it, from := &r.records, &r.offsets[r.part]
	for size := 0; n < peekMax && size < readBytes; {
		if !it.Next() {
			// Decompressing a batch could overwrite the records in r.decoded.
			if !it.NextBatch(len(r.decoded) == 0) {
				break
			}
			continue
		}
		n++
		r.skipTo(it.Offset())
		*from = it.Offset() + 1
		r.passed[r.part] = max(r.passed[r.part], *from)
		if rec := it.Record(); r.filter.matches(rec) {
			r.missedBefore = append(r.missedBefore, r.missed)
			r.decoded = append(r.decoded, Message{rec, it.Timestamp(), it.Offset(), int32(r.part)})
			size += len(rec.Value)
		}
	}
	r.ahead = r.decoded
	return n, it.Err()
}

// read loads the next chunk, from the next partition that has records.
func (r *Reader) read() (atEnd bool, err error) {
	r.skipTo(r.records.Resume())
	r.offsets[r.part] = max(r.offsets[r.part], r.records.Resume())
	r.records.Memory, r.records.NoWait = r.loading, true
	size := r.loading.Restart(readBytes)
	var remote partition.RemoteReads
	for range r.shards {
		r.part = (r.part + 1) % len(r.shards)
		more, err := r.records.Load(r.store, r.shards[r.part], r.offsets[r.part], size)
		if !remote.Skips(err) && (err != nil || more) {
			return false, err
		}
		if err == nil { // all remaining records may have been removed
			r.skipTo(r.records.Resume())
		}
	}
	return remote.Err == nil, remote.Err
}
