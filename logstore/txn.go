package logstore

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// Limits of one transaction. They bound what one entry of the order can be, and so what every node
// must be able to hold.
const (
	MaxKey        = 32 << 10            // bytes of a key
	MaxValue      = 1 << 20             // bytes of a value
	MaxOps        = 1 << 16             // operations of a transaction
	MaxConditions = 1 << 12             // conditions of a transaction
	MaxRanges     = 1 << 16             // ranges of one Delete
	MaxTxn        = record.MaxBatchSize // bytes of a transaction, encoded
)

// Durability says when Commit answers.
type Durability uint8

const (
	// Durable answers once the transaction survives a crash, as far as the store's SyncPolicy goes.
	Durable Durability = iota
	// Relaxed answers once the transaction is ordered, before it is durable. A crash may undo the
	// transaction and all later ones.
	Relaxed
	// Lazy is Relaxed for a transaction that is not worth a sync of its own. Under SyncAlways it may
	// stay off the disk for a second, unless a reader waits for its records (NotifyGrowth). Until then
	// only a Buffer with Unsynced reads them.
	Lazy
)

// Txn is applied whole or not at all, at one point of the order. All conditions are judged against
// the state before the transaction; so are the bounds of Delete and TrimBefore.
type Txn struct {
	If   []Condition
	Do   []Op
	Wait Durability
	// MakesRoom marks a small write that is needed in order to delete more data. On a full disk such a
	// transaction may use the reserve, as a deletion does. The mark is ignored if the transaction adds
	// more than makesRoomMax bytes.
	MakesRoom bool
	// Moves says that the transaction deletes the records whose copies it adds. The disk alarm lets
	// it pass for longer than a publish, because stored messages could otherwise never leave.
	Moves bool
	// Patient says that the committer must know the outcome. It matters where the order is made
	// outside the store: Commit then waits through a loss of the majority (Store.Interrupt) for a
	// transaction that is on its way, until it comes back or the store is closed. Others end with an
	// *UnknownOutcomeError.
	Patient bool
	// Packed, if not nil, has Commit store stubs in place of the batches that Store.Pack has uploaded.
	// It serves any number of attempts.
	Packed *Packed
	// Deal names up to 64 shards whose desks serve their requests after Do, which must not be empty.
	// Commit adds the shards that Do appends to. Nothing is dealt unless Store.CanDeal. A
	// transaction of over 4 MiB deals nothing.
	Deal []Shard

	dealAt int64 // the time of the receipts, in Unix ms; set by Commit
	copies bool  // ShareBatch stores a copy, as AppendBatch does; set by Commit
	// mayStage is set for a proposal that may be staged. Its batches are then marked for Txn.pointsAt.
	mayStage bool
	staged   uint64 // the segment in which the transaction's proposal is staged, or 0
	points   bool   // see pointTo
}

// makesRoomMax is how large an entry may be that adds something and claims to make room, a
// sixteenth of the smallest segment that stores of the standard size have.
const makesRoomMax = 64 << 10

// change returns the content of operation i.
func (t *Txn) change(i int) *machine.Change { return machine.ChangeOf(&t.Do[i]) }

// batches is how many batches the transaction appends.
func (t *Txn) batches() (n int) {
	for i := range t.Do {
		if t.change(i).Kind == machine.OpAppend {
			n++
		}
	}
	return n
}

// KeyIs holds while the key has exactly this value.
func KeyIs(key string, value []byte) Condition {
	return machine.Clause{Kind: machine.CondKeyIs, Key: key, Value: value}.Condition()
}

// KeyAbsent holds while the key has no value.
func KeyAbsent(key string) Condition {
	return machine.Clause{Kind: machine.CondKeyAbsent, Key: key}.Condition()
}

// KeyUnchanged holds while the key is as Get returned it: with the value read, or absent if read is
// nil. Get never returns nil for a key that exists, even if its value is empty.
func KeyUnchanged(key string, read []byte) Condition {
	if read == nil {
		return KeyAbsent(key)
	}
	return KeyIs(key, read)
}

// Live holds while the shard has the record at offset and it is not deleted.
func Live(sh Shard, offset int64) Condition {
	return machine.Clause{Kind: machine.CondLive, Shard: sh, Offset: offset}.Condition()
}

// NextIs holds while offset is the one that the shard's next record will get.
func NextIs(sh Shard, offset int64) Condition {
	return machine.Clause{Kind: machine.CondNext, Shard: sh, Offset: offset}.Condition()
}

// AppendBatch appends the batch's records to the shard. Its base offset is set to the shard's next
// one (Result.Base tells which) and the next offset moves by the batch's last offset delta + 1. The
// batch's bytes are read until Commit returns. They are stored as they are: a batch that came from
// outside must have passed record.Parse, or reading it back reports damage.
func AppendBatch(sh Shard, b record.Batch) Op {
	return machine.Change{Kind: machine.OpAppend, Shard: sh, Batch: b}.Op()
}

// Delete marks the offsets deleted. It ignores offsets that are deleted already, or lie before the
// shard's first.
func Delete(sh Shard, ranges ...Range) Op {
	return machine.Change{Kind: machine.OpDelete, Shard: sh, Ranges: ranges}.Op()
}

// TrimBefore deletes everything before offset.
func TrimBefore(sh Shard, offset int64) Op {
	return machine.Change{Kind: machine.OpTrimBefore, Shard: sh, Offset: offset}.Op()
}

// Put sets the key to a copy of value. A nil value is stored as an empty one.
func Put(key string, value []byte) Op {
	return machine.Change{Kind: machine.OpPut, Key: key, Value: value}.Op()
}

// Remove takes the key away. A key that is not there is no error.
func Remove(key string) Op { return machine.Change{Kind: machine.OpRemove, Key: key}.Op() }

// CreateShard makes a new, empty shard and puts its number (ShardValue) under key, so that a name
// and its shard appear together. A key that has a value is a conflict.
func CreateShard(key string) Op { return machine.Change{Kind: machine.OpCreateShard, Key: key}.Op() }

// DropShard deletes the shard with all its records. Its number is never used again. The key that
// names it is not touched. No other operation of the same transaction may use the shard.
func DropShard(sh Shard) Op { return machine.Change{Kind: machine.OpDropShard, Shard: sh}.Op() }

// Result is what a transaction gave.
type Result struct {
	// Seq is the number of the last entry of the order that the answer takes into account: the
	// transaction's own if it changed something.
	Seq uint64
	// base and shard are the first append's offset and the first new shard: most transactions have at
	// most one of each, and need no slice.
	base   int64
	shard  Shard
	bases  []int64
	shards []Shard
}

// Base returns the base offset that the i-th AppendBatch or ShareBatch (counted from 0 among the
// appends) was given.
func (r *Result) Base(i int) int64 {
	if i == 0 {
		return r.base
	}
	return r.bases[i-1]
}

// Shard returns the number of the shard that the i-th CreateShard made.
func (r *Result) Shard(i int) Shard {
	if i == 0 {
		return r.shard
	}
	return r.shards[i-1]
}

// take copies what apply decided.
func (r *Result) take(out *machine.Outcome) {
	if len(out.Bases) > 0 {
		r.base = out.Bases[0]
		r.bases = append([]int64(nil), out.Bases[1:]...)
	}
	if len(out.Shards) > 0 {
		r.shard = out.Shards[0]
		r.shards = append([]Shard(nil), out.Shards[1:]...)
	}
}

// validate refuses what no state could accept, and returns an upper bound for the entry's size in
// bytes.
func (t *Txn) validate() (int, error) {
	if len(t.Do) > MaxOps {
		return 0, &LimitError{"operations of a transaction", len(t.Do), MaxOps}
	}
	if len(t.If) > MaxConditions {
		return 0, &LimitError{"conditions of a transaction", len(t.If), MaxConditions}
	}
	for i := range t.If {
		c := machine.ClauseOf(&t.If[i])
		if c.Kind < machine.CondKeyIs || c.Kind > machine.CondNext {
			return 0, &InvalidError{fmt.Sprintf("condition %d is empty; make it with KeyIs, KeyAbsent, Live or NextIs", i)}
		}
		if len(c.Key) > MaxKey {
			return 0, &LimitError{"bytes of a key", len(c.Key), MaxKey}
		}
		if len(c.Value) > MaxValue {
			return 0, &LimitError{"bytes of a value", len(c.Value), MaxValue}
		}
	}
	var meta, batches int
	var drops bool
	for i := range t.Do {
		n, err := validateOp(t.change(i), i)
		if err != nil {
			return 0, err
		}
		meta += n
		if !t.sharesAt(i) {
			batches += t.change(i).Batch.Len()
		}
		drops = drops || t.change(i).Kind == machine.OpDropShard
	}
	if batches > MaxTxn {
		return 0, &LimitError{"bytes of the batches of a transaction", batches, MaxTxn}
	}
	if meta > segment.MaxMetadata {
		return 0, &LimitError{"bytes of a transaction without its batches", meta, segment.MaxMetadata}
	}
	size := entryOverhead + meta + batches
	if err := t.validateDeal(); err != nil {
		return 0, err
	}
	if drops {
		return size, t.validateDrops()
	}
	return size, nil
}

// validateOp returns an upper bound for the bytes of the operation's metadata. i is its place, for
// the error.
func validateOp(o *machine.Change, i int) (int, error) {
	if len(o.Key) > MaxKey {
		return 0, &LimitError{"bytes of a key", len(o.Key), MaxKey}
	}
	size := opOverhead + len(o.Key)
	switch o.Kind {
	case machine.OpAppend:
		if o.Batch.IsZero() {
			return 0, &InvalidError{fmt.Sprintf("operation %d appends no batch", i)}
		}
		if n := o.Batch.Len(); n > record.MaxBatchSize {
			return 0, &LimitError{"bytes of a batch", n, record.MaxBatchSize}
		}
	case machine.OpDelete:
		if len(o.Ranges) > MaxRanges {
			return 0, &LimitError{"ranges of a deletion", len(o.Ranges), MaxRanges}
		}
		for _, r := range o.Ranges {
			if r.From < 0 || r.To <= r.From {
				return 0, &InvalidError{fmt.Sprintf("operation %d deletes the range %d to %d; it must not be empty or negative", i, r.From, r.To)}
			}
		}
		size += len(o.Ranges) * 20
	case machine.OpTrimBefore:
		if o.Offset < 0 {
			return 0, &InvalidError{fmt.Sprintf("operation %d trims before offset %d; offsets are not negative", i, o.Offset)}
		}
	case machine.OpPut:
		if len(o.Value) > MaxValue {
			return 0, &LimitError{"bytes of a value", len(o.Value), MaxValue}
		}
		size += len(o.Value)
	case machine.OpRemove, machine.OpCreateShard, machine.OpDropShard:
	default:
		return 0, &InvalidError{fmt.Sprintf("operation %d is empty; make it with AppendBatch, Delete, TrimBefore, Put, Remove, CreateShard or DropShard", i)}
	}
	return size, nil
}

// validateDrops refuses other operations on a shard that the transaction drops, because they would
// have no meaning.
func (t *Txn) validateDrops() error {
	dropped := map[Shard]int{}
	for i := range t.Do {
		if t.change(i).Kind == machine.OpDropShard {
			if j, twice := dropped[t.change(i).Shard]; twice {
				return &InvalidError{fmt.Sprintf("operations %d and %d both drop shard %d", j, i, t.change(i).Shard)}
			}
			dropped[t.change(i).Shard] = i
		}
	}
	for i := range t.Do {
		o := t.change(i)
		if o.Kind == machine.OpAppend || o.Kind == machine.OpDelete || o.Kind == machine.OpTrimBefore {
			if j, is := dropped[o.Shard]; is {
				return &InvalidError{fmt.Sprintf("operation %d uses shard %d, which operation %d of the same transaction drops", i, o.Shard, j)}
			}
		}
	}
	return nil
}
