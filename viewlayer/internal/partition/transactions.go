package partition

import (
	"context"
	"encoding/binary"
	"math"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
)

// A batch of a Kafka transaction is committed unless one of these keys says otherwise. Package
// transaction writes them. All numbers are big-endian and 64 bits long.
const (
	openPrefix      = "txn/o/" // <shard><producer id>: where the open transaction begins
	abortedPrefix   = "txn/a/" // <shard><producer id><end>: where it began, and when it was aborted
	forgottenPrefix = "txn/f/" // <shard>: the highest end of an aborted range that was removed
	markersPrefix   = "txn/k/" // <shard>: present once the shard has got a marker
)

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return b
}

func keyOf(prefix string, sh logstore.Shard, numbers ...int64) string {
	var capacity [32]byte
	return string(appendNumbers(appendNumbers(append(capacity[:0], prefix...), int64(sh)), numbers...))
}

// numberAt returns the i-th number of a value, or 0 if the value is too short.
func numberAt(b []byte, i int) int64 {
	if len(b) < 8*(i+1) {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b[8*i:]))
}

// Held returns the offset at which the oldest open transaction begins, or math.MaxInt64. It covers
// all records that were readable before the call.
func Held(s *logstore.Store, sh logstore.Shard) int64 {
	held, prefix := int64(math.MaxInt64), keyOf(openPrefix, sh)
	for key, value, _ := s.Seek(prefix); strings.HasPrefix(key, prefix); key, value, _ = s.Seek(key + "\x00") {
		held = min(held, numberAt(value, 0))
	}
	for _, h := range s.Holds(sh) { // after the keys, because a hold is set before its key is removed
		held = min(held, h.From)
	}
	return held
}

// OpenSince returns the offset at which a producer's open transaction begins in the partition.
func OpenSince(s *logstore.Store, sh logstore.Shard, producerID int64) (offset int64, open bool) {
	value, open := s.Get(keyOf(openPrefix, sh, producerID))
	return numberAt(value, 0), open
}

// isOpen reports whether a batch belongs to a transaction whose end is not durable yet.
func isOpen(s *logstore.Store, sh logstore.Shard, b record.Batch) bool {
	if since, open := OpenSince(s, sh, b.ProducerID()); open && since <= b.BaseOffset() {
		return true
	}
	for _, h := range s.Holds(sh) {
		if h.Writer == b.ProducerID() && h.From <= b.BaseOffset() {
			return true
		}
	}
	return false
}

// Forgotten stands for the start offset of an aborted transaction whose range was removed.
const Forgotten = -1

// AbortedSince reports whether a batch belongs to an aborted transaction, and where that began. The
// batch's transaction must have ended.
func AbortedSince(s *logstore.Store, sh logstore.Shard, b record.Batch) (offset int64, aborted bool) {
	if !b.Transactional() || b.Control() {
		return 0, false
	}
	base := b.BaseOffset()
	from := keyOf(abortedPrefix, sh, b.ProducerID(), base+1)
	if key, value, _ := s.Seek(from); strings.HasPrefix(key, from[:len(from)-8]) && numberAt(value, 0) <= base {
		return numberAt(value, 0), true
	}
	// A range is removed only when its records are deleted, but a reader may still have those.
	if forgotten, _ := s.Get(keyOf(forgottenPrefix, sh)); base < numberAt(forgotten, 0) {
		live, _ := s.LiveBetween(sh, base, b.LastOffset()+1)
		return Forgotten, live == 0
	}
	return 0, false
}

// HasAborted reports whether the partition may have records of aborted transactions.
func HasAborted(s *logstore.Store, sh logstore.Shard) bool {
	prefix := keyOf(abortedPrefix, sh)
	key, _, _ := s.Seek(prefix)
	_, forgot := s.Get(keyOf(forgottenPrefix, sh))
	return forgot || strings.HasPrefix(key, prefix)
}

// HasMarkers reports whether the partition may have live records that are not messages.
func HasMarkers(s *logstore.Store, sh logstore.Shard) bool {
	_, marked := s.Get(keyOf(markersPrefix, sh))
	return marked
}

// TransactionKeys returns the prefixes of the keys that a partition has while some of its live
// records may not be messages.
func TransactionKeys(sh logstore.Shard) []string {
	return []string{keyOf(openPrefix, sh), keyOf(abortedPrefix, sh), keyOf(markersPrefix, sh)}
}

// Open marks a producer's batch as uncommitted, in the transaction that appends it.
func Open(s *logstore.Store, txn *logstore.Txn, sh logstore.Shard, producerID int64) error {
	key := keyOf(openPrefix, sh, producerID)
	if _, open := s.Get(key); open {
		return nil
	}
	next, err := s.Next(sh)
	txn.If, txn.Do = append(txn.If, logstore.KeyAbsent(key)), append(txn.Do, logstore.Put(key, appendNumbers(nil, next)))
	return err
}

// Close returns the operation that commits a producer's open batches, unless the same transaction
// includes Abort.
func Close(sh logstore.Shard, producerID int64) logstore.Op {
	return logstore.Remove(keyOf(openPrefix, sh, producerID))
}

// Abort returns the operation that hides a producer's transactional batches in a range.
func Abort(sh logstore.Shard, producerID int64, r logstore.Range, nowMillis int64) logstore.Op {
	return logstore.Put(keyOf(abortedPrefix, sh, producerID, r.To), appendNumbers(nil, r.From, nowMillis))
}

func AppendMarker(s *logstore.Store, ops []logstore.Op, sh logstore.Shard, marker record.Batch) []logstore.Op {
	if !HasMarkers(s, sh) {
		ops = append(ops, logstore.Put(keyOf(markersPrefix, sh), nil))
	}
	return append(ops, logstore.AppendBatch(sh, marker))
}

// EachBatchOf calls f for a producer's readable transactional batches in a range, regardless of
// their transaction's outcome, until f returns an error. A batch is valid during the call.
func EachBatchOf(ctx context.Context, s *logstore.Store, sh logstore.Shard, producerID int64, r logstore.Range, f func(record.Batch) error) error {
	return eachBatchOf(ctx, s, sh, producerID, r, &logstore.Buffer{}, f)
}

// EachHeaderOf is EachBatchOf for a caller that needs no records. It does not read from the bucket.
func EachHeaderOf(ctx context.Context, s *logstore.Store, sh logstore.Shard, producerID int64, r logstore.Range, f func(record.Batch) error) error {
	return eachBatchOf(ctx, s, sh, producerID, r, &logstore.Buffer{HeadersOnly: true}, f)
}

func eachBatchOf(ctx context.Context, s *logstore.Store, sh logstore.Shard, producerID int64, r logstore.Range, buf *logstore.Buffer,
	f func(record.Batch) error,
) error {
	r.From = max(r.From, s.Floor(sh)) // the local start offset never passes an open transaction
	for r.From < r.To {
		var chunk logstore.Chunk
		err := s.Memory().Run(ctx, budget.Scratch, 1, func(memory *budget.Reservation) (err error) {
			var more bool
			buf.Memory = memory
			if chunk, more, err = s.ReadFrom(sh, r.From, memory.Restart(pieceBytes), buf); !more {
				chunk.Next = r.To
			}
			for _, b := range chunk.Batches {
				if err == nil && b.Transactional() && !b.Control() && b.ProducerID() == producerID && b.BaseOffset() < r.To {
					err = f(b)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		r.From = chunk.Next
	}
	return nil
}
