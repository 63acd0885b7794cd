package logstore

import (
	"encoding/binary"
	"errors"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// state extends the state machine with methods that read the manifest and load checkpoints.
type state struct{ machine.State }

func newState() *state { return &state{machine.NewState()} }

// snapshot returns the state as it is now. Later transactions do not change the copy.
func (st *state) snapshot() *state { return &state{st.State.Snapshot()} }

// These types belong to the state machine. Their exported fields and methods are part of this
// package's API.
type (
	// Shard identifies an ordered sequence of offsets, such as a topic partition or a queue.
	// CreateShard assigns the numbers, and never reuses one.
	Shard = machine.Shard

	// Range is the offsets From <= o < To.
	Range = machine.Range

	// Condition is a precondition of a transaction. Make one with KeyIs, KeyAbsent, Live or NextIs.
	Condition = machine.Condition

	// Op is one change. Make one with AppendBatch, ShareBatch, Delete, TrimBefore, Put, Remove,
	// CreateShard or DropShard.
	Op = machine.Op

	// ConflictError means that a condition did not hold when the transaction was applied. Nothing
	// was changed. Its field Condition is the index in Txn.If, or -1 for the key of a CreateShard.
	ConflictError = machine.ConflictError

	// UnknownShardError means that the shard does not exist or was dropped.
	UnknownShardError = machine.UnknownShardError

	// OffsetRangeError means that Offset is outside the shard's bounds. First is the shard's lowest
	// live offset, Next the one its next record will get.
	OffsetRangeError = machine.OffsetRangeError
)

// ErrConflict matches every *ConflictError.
var ErrConflict = machine.ErrConflict

// ManifestPrefix is the key prefix of the manifest, which lists the records in the bucket. Only the
// store writes these keys. They are replicated, hashed and checkpointed like any others.
const ManifestPrefix = machine.ManifestPrefix

// ShardValue is the value that CreateShard puts under its key: the shard's number, 8 bytes,
// big-endian.
func ShardValue(sh Shard) []byte { return machine.ShardValue(sh) }

// ParseShardValue reads a value that CreateShard put.
func ParseShardValue(v []byte) (Shard, error) {
	if len(v) != 8 {
		return 0, errors.New("an encoded shard number must be 8 bytes long")
	}
	return Shard(binary.BigEndian.Uint64(v)), nil
}
