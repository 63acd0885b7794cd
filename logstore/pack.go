package logstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/timing"
)

// A direct write uploads large batches in a pack, and commits a remote reference for each. Only the
// small remote references then pass through the log (docs/internals/direct.md). This file has the
// writer's side, pack_upload.go makes the packs, and remoteref.go reads through the remote
// references.

// Packing configures direct writes to the bucket.
type Packing struct {
	// MinBytes is the size from which a write is uploaded regardless of the node's other traffic,
	// unless uploading slows its producer.
	MinBytes int
	// Linger is how long a pack collects batches. It is 25 ms if it is 0.
	Linger time.Duration
	// Blocker, if set, returns why no pack may be written now. It must not wait. Unlike after a
	// failed upload, packs resume as soon as it returns nil.
	Blocker func() error
	// Permit is called before each upload. It returns the pack's name prefix, and a condition for
	// the pack's remote references. The condition must fail before the pack's folder is deleted.
	Permit func(context.Context) (prefix string, valid Condition, err error)
}

func (p *Packing) limits() direct.Limits {
	return direct.Limits{Large: p.MinBytes, Linger: cmp.Or(p.Linger, packLinger)}
}

// StartPacking enables uploads in Pack. The store must have a bucket.
func (s *Store) StartPacking(p Packing) { s.packer.packing.Store(&p) }

// Packed has the remote references for batches that are in the bucket. See Txn.Packed.
type Packed struct {
	remoteRefs map[batchID]record.Batch
	valid      []Condition
	// logged is the size of a write that was not uploaded. For such a write, Commit only records
	// the latency.
	logged int
}

// Has reports whether a batch is in the pack. A nil Packed has none.
func (p *Packed) Has(b record.Batch) bool {
	return p != nil && !b.IsZero() && !p.remoteRefs[idOf(b)].IsZero()
}

// batchID identifies a batch by address. The size and CRC guard against reuse of the memory.
type batchID struct {
	first *byte
	size  int
	crc   uint32
}

func idOf(b record.Batch) batchID { return batchID{&b.Bytes()[0], b.Len(), b.CRC()} }

// MayPack reports whether a write of this size may be uploaded at present.
func (s *Store) MayPack(bytes int) bool { return s.packer.mayUpload(bytes) }

// Pack is PackFrom for a write without a producer.
func (s *Store) Pack(ctx context.Context, appends []Op, while ...Condition) *Packed {
	packed, _ := s.PackFrom(ctx, nil, appends, while...)
	return packed
}

// PackFrom uploads the batches of a write that are large enough, and waits for the upload. If it
// does not upload them, it returns no remote references and the reason. Either way, the caller
// passes the result to Commit as Txn.Packed. Remote references replace the batches only if the
// conditions hold at commit time.
func (s *Store) PackFrom(ctx context.Context, from *direct.Producer, appends []Op, while ...Condition) (*Packed, direct.Way) {
	var worthy []Op
	var bytes, messages int
	for _, o := range appends {
		if b := machine.ChangeOf(&o).Batch; b.Len() >= direct.BatchMin {
			worthy, bytes, messages = append(worthy, o), bytes+b.Len(), messages+int(b.Count())
		}
	}
	if bytes == 0 {
		return nil, direct.Small
	}
	if s.packer.packing.Load() == nil || s.refusesMessages() {
		return nil, direct.Refused
	}
	if way := s.packer.choose(from, bytes, messages); way != direct.Uploaded {
		if way == direct.Refused {
			s.packer.fallbackBytes.Add(int64(bytes))
		}
		if from == nil || s.follower == nil {
			return nil, way
		}
		return &Packed{logged: bytes}, way
	}
	packed := s.packer.store(ctx, from, worthy)
	if packed == nil {
		from.Restart()
		s.packer.fallbackBytes.Add(int64(bytes))
		return nil, direct.Refused
	}
	packed.valid = append(packed.valid, while...)
	return packed, direct.Uploaded
}

// commitPacked commits the remote references, or the batches themselves if a condition of the pack
// fails. It does not try again after any other error, because the remote references may have taken
// effect.
func (s *Store) commitPacked(ctx context.Context, t Txn) (Result, error) {
	began := time.Now()
	if t.Packed.logged > 0 {
		res, err := s.commit(ctx, t)
		if err == nil {
			s.packer.noteCommit(t.Packed.logged, time.Since(began))
		}
		return res, err
	}
	referenced, bytes := t, 0
	referenced.Do = slices.Clone(t.Do)
	for i := range t.Do {
		if o := t.change(i); t.Packed.Has(o.Batch) {
			referenced.change(i).Batch, bytes = t.Packed.remoteRefs[idOf(o.Batch)], bytes+o.Batch.Len()
		}
	}
	if bytes > 0 && len(t.If)+len(t.Packed.valid) <= MaxConditions {
		referenced.If = slices.Concat(t.If, t.Packed.valid)
		res, err := s.commit(ctx, referenced)
		if err == nil && s.follower != nil {
			s.packer.noteRemoteRefs(time.Since(began))
		}
		if conflict, is := errors.AsType[*ConflictError](err); !is || conflict.Condition < len(t.If) {
			return res, err
		}
	}
	s.packer.fallbackBytes.Add(int64(bytes))
	return s.commit(ctx, t)
}

// hasRemoteRefs reports whether the transaction appends a remote reference, and so needs the
// formats for remote references.
func (t *Txn) hasRemoteRefs() bool {
	for i := range t.Do {
		if b := t.change(i).Batch; !b.IsZero() && b.IsRemoteRef() {
			return true
		}
	}
	return false
}

// PackStats are the statistics of a node's direct writes.
type PackStats struct {
	Packs, Bytes int64 // totals uploaded
	// FallbackBytes counts the bytes that were meant for a pack, but were written to the log
	// instead.
	FallbackBytes int64
	// Failure says why writes go through the log at present, or is nil.
	Failure error
	// UploadTimes is the latency histogram of all uploads. UploadTime is the latency of recent
	// successful ones.
	UploadTimes timing.Counts
	UploadTime  time.Duration
}

// PackStats returns the statistics of this node's direct writes.
func (s *Store) PackStats() PackStats { return s.packer.stats() }
