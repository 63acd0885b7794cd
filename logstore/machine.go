package logstore

import (
	"encoding/binary"
	"errors"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// state is the state machine, with the methods by which the store reads its manifest and restores
// it from a checkpoint.
type state struct{ machine.State }

func newState() *state { return &state{machine.NewState()} }

// snapshot returns the state as it is now. Later transactions do not change the copy.
func (st *state) snapshot() *state { return &state{st.State.Snapshot()} }

// These types belong to the state machine. Each exported field or method of theirs is a part of
// this package's API.
type (
	// Shard is the number of an ordered run of offsets (a partition of a topic, a queue). The store
	// gives it out (CreateShard) and never gives the same number twice.
	Shard = machine.Shard

	// Range is the offsets From <= o < To.
	Range = machine.Range

	// Condition is what must hold for a transaction to have effect. Make one with KeyIs, KeyAbsent,
	// Live or NextIs.
	Condition = machine.Condition

	// Op is one change. Make one with AppendBatch, ShareBatch, Delete, TrimBefore, Put, Remove,
	// CreateShard or DropShard.
	Op = machine.Op

	// ConflictError means that a condition did not hold when the transaction's turn came. Nothing was
	// changed. Its field Condition is the index in Txn.If, or -1 for the key of a CreateShard.
	ConflictError = machine.ConflictError

	// UnknownShardError means that no shard has the number Shard (any more).
	UnknownShardError = machine.UnknownShardError

	// OffsetRangeError means that Offset is not one that the Shard has. First is the shard's lowest
	// live offset, Next the one its next record will get.
	OffsetRangeError = machine.OffsetRangeError
)

// ErrConflict matches every *ConflictError.
var ErrConflict = machine.ErrConflict

// ManifestPrefix begins the keys that say which records are in the bucket. Only the store writes
// them. They are keys like all others, so they are replicated, hashed and checkpointed.
const ManifestPrefix = machine.ManifestPrefix

// ShardValue is the value that CreateShard puts under its key: the shard's number, 8 bytes,
// big-endian.
func ShardValue(sh Shard) []byte { return machine.ShardValue(sh) }

// ParseShardValue reads a value that CreateShard put.
func ParseShardValue(v []byte) (Shard, error) {
	if len(v) != 8 {
		return 0, errors.New("a shard's number has 8 bytes")
	}
	return Shard(binary.BigEndian.Uint64(v)), nil
}
