package machine

import (
	"errors"
	"fmt"
)

// ErrConflict matches every *ConflictError.
var ErrConflict = errors.New("a condition of the transaction is not met")

// ConflictError means that a condition did not hold when the transaction was applied. Nothing was
// changed.
type ConflictError struct {
	Condition int    // index in Txn.If; -1 for the key of a CreateShard
	What      string // the condition in words
}

func (e *ConflictError) Error() string {
	return "conflict: expected that " + e.What + "; read the state again and retry"
}

func (e *ConflictError) Is(target error) bool { return target == ErrConflict }

// UnknownShardError means that the shard does not exist or was dropped.
type UnknownShardError struct{ Shard Shard }

func (e *UnknownShardError) Error() string {
	return fmt.Sprintf("shard %d does not exist", e.Shard)
}

// OffsetRangeError means that an offset is outside the shard's bounds. First is the shard's lowest
// live offset, Next the one its next record will get.
type OffsetRangeError struct {
	Shard               Shard
	Offset, First, Next int64
}

func (e *OffsetRangeError) Error() string {
	return fmt.Sprintf("offset %d of shard %d is out of range: first is %d, next is %d", e.Offset, e.Shard, e.First, e.Next)
}
