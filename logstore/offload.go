package logstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/bucketretry"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/object"
	"github.com/polylog-broker/polylog/logstore/record"
)

const (
	// transferStall is how long an object's upload or verification may make no progress. It is
	// generous because a directory bucket reports no progress while it syncs.
	transferStall = 5 * time.Minute
	// offloadRead is how much of a shard is read at a time.
	offloadRead = 1 << 20
	// Uploads in progress may use 1/offloadShare of the memory budget.
	offloadShare = 16
	// verifyBytes is the memory that object.Verify needs at most for ordinary blocks.
	verifyBytes = 8 << 20
)

// Offload says which records Store.Offload moves to the bucket.
type Offload struct {
	Prefix   string // object name prefix
	Before   int64  // only batches that end at or before this offset move
	MinBytes int64  // minimum size to offload; default 4 MiB
	MaxBytes int64  // object size limit; default and maximum 64 MiB
	// If lists conditions that must hold when the object is added to the manifest.
	If []Condition
}

// Bucket returns Options.Bucket.
func (s *Store) Bucket() bucket.Bucket { return s.opts.Bucket }

// requests returns the bucket, wrapped to retry failed requests.
func (s *Store) requests() bucket.Bucket { return bucketretry.New(s.opts.Bucket, time.After) }

// Offload uploads the shard's oldest local records as one object, and reads it back to verify it.
// One transaction then adds the object to the manifest and raises the local start offset. ok is
// false if too little data is eligible. Concurrent calls take consecutive ranges, and each fails if
// its predecessor fails.
//
// The error is a *BucketError, a *ConflictError if a condition has failed or the local start offset
// has moved, an *InvalidError if the store has no bucket, or one of Read or Commit.
// An object that was uploaded stays in the bucket after an error, because its transaction may still
// take effect.
func (s *Store) Offload(ctx context.Context, sh Shard, how Offload) (_ RemoteObject, ok bool, err error) {
	var none RemoteObject
	if s.opts.Bucket == nil {
		return none, false, &InvalidError{"the store has no bucket"}
	}
	due, err := s.beginOffload(ctx, sh, how)
	if due == nil {
		return none, false, err
	}
	defer s.endOffload(sh, due)
	memory := s.opts.Memory.Account(budget.ReadAhead, nil)
	memory.Set(int(due.bytes + min(due.bytes, verifyBytes)))
	defer memory.Set(0)
	data, o, err := s.buildObject(ctx, sh, due.Range, due.bytes)
	if err != nil || data == nil {
		return none, false, err
	}
	o.Name = fmt.Sprintf("%s%d-%d-%s", how.Prefix, sh, o.From, rand.Text())
	if err := s.upload(ctx, o, data); err != nil {
		return none, false, err
	}
	if err := due.awaitTurn(ctx); err != nil {
		return none, false, err
	}
	t := Txn{Do: o.entry(), FreesSpace: true}
	t.If = append(append(t.If, how.If...), KeyUnchanged(localStartKey(sh), due.localStart))
	if _, err := s.Commit(ctx, t); err != nil {
		return none, false, err
	}
	return o, true, nil
}

// OffloadBytes returns the limit on the total size of concurrent uploads.
func (s *Store) OffloadBytes() int64 {
	if s.opts.Memory == nil {
		return math.MaxInt64
	}
	return s.opts.Memory.Stats().Limit / offloadShare
}

// dueRange finds the offsets of the next object, from the indexes. bytes is 0 if too little data is
// eligible.
func (s *Store) dueRange(ctx context.Context, sh Shard, localStart int64, how Offload) (due Range, bytes int64, err error) {
	least := cmp.Or(how.MinBytes, object.MinSize)
	most := min(cmp.Or(how.MaxBytes, object.MaxSize), object.MaxSize, max(s.OffloadBytes(), least))
	full := false
	err = s.walkShard(ctx, sh, localStart, func(b *located) bool {
		if b.remote || b.End() > how.Before { // remote: another call has raised the local start offset
			return false
		}
		if bytes == 0 {
			due.From = max(b.Base, localStart)
		} else if full = bytes+b.bytes() > most || b.End()-due.From > math.MaxInt32; full {
			return false
		}
		due.To, bytes = b.End(), bytes+b.bytes()
		return true
	})
	if err != nil || bytes < least && !full {
		return due, 0, err
	}
	return due, bytes, nil
}

// buildObject reads the live records of a range into an object, which has no name yet. The data is
// nil if all are deleted.
func (s *Store) buildObject(ctx context.Context, sh Shard, r Range, bytes int64) (data []byte, o RemoteObject, err error) {
	w := object.NewWriter(uint64(sh), r.From, make([]byte, 0, bytes+budget.Small))
	buf := Buffer{Before: r.To} // reading a remote reference past the range could cost a request
	var batches, values int64
	for from := r.From; from < r.To; {
		if err := ctx.Err(); err != nil {
			return nil, o, err
		}
		chunk, more, err := s.ReadFrom(sh, from, offloadRead, &buf)
		if err != nil {
			return nil, o, err
		}
		if !more {
			break
		}
		for _, b := range chunk.Batches {
			if b.BaseOffset() >= r.To {
				break
			}
			if err := w.Add(b); errors.Is(err, object.ErrFull) {
				r.To = b.BaseOffset()
				break
			} else if err != nil {
				return nil, o, err
			}
			batches, values = batches+1, values+valueBytes(b)
		}
		from = chunk.Next
	}
	if batches == 0 {
		return nil, o, nil
	}
	data, info, err := w.Finish(r.To)
	return data, remoteObject("", info, values), err
}

// valueBytes returns the bytes of a batch's values. A compressed batch is not worth decompressing
// for that, and counts with its stored size.
func valueBytes(b record.Batch) (n int64) {
	if b.Control() {
		return 0
	}
	if b.Codec() != record.None {
		return int64(b.Len())
	}
	for it := b.Iter(nil); it.Next(); {
		n += int64(len(it.Record().Value))
	}
	return n
}

func (s *Store) upload(ctx context.Context, o RemoteObject, data []byte) error {
	putting := bucket.UntilStalled(ctx, transferStall)
	defer putting.End()
	if err := s.requests().Put(putting, o.Name, data); err != nil {
		return &BucketError{o.Name, err}
	}
	return s.VerifyObject(ctx, o)
}

// VerifyObject downloads all of an object and compares it with the manifest's checksum. It does not
// use the cache. The error is a *BucketError.
func (s *Store) VerifyObject(ctx context.Context, o RemoteObject) error {
	if s.opts.Bucket == nil {
		return &BucketError{o.Name, errNoBucket}
	}
	reading := bucket.UntilStalled(ctx, transferStall)
	defer reading.End()
	var err error
	if o.ref != nil {
		_, err = s.downloadBlock(reading, *o.ref)
	} else {
		err = object.Verify(reading, s.requests(), o.Name, o.info)
	}
	if err != nil {
		return &BucketError{o.Name, err}
	}
	return nil
}
