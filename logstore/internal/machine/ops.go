package machine

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
)

// Shard identifies an ordered sequence of offsets, such as a topic partition or a queue.
// CreateShard assigns the numbers, and never reuses one.
type Shard uint64

// Range is the offsets From <= o < To.
type Range struct{ From, To int64 }

// ConditionKind tells conditions apart. Its values are part of the format of proposals.
type ConditionKind uint8

const (
	CondKeyIs ConditionKind = iota + 1
	CondKeyAbsent
	CondLive
	CondNext
)

// Condition is a precondition of a transaction. Its content is hidden because package logstore
// exports the type. Use ClauseOf to read it.
type Condition struct{ clause Clause }

func ClauseOf(c *Condition) *Clause { return &c.clause }

func (c Clause) Condition() Condition { return Condition{c} }

// Clause is the content of a Condition. Its kind says which fields are used.
type Clause struct {
	Kind   ConditionKind
	Key    string
	Value  []byte
	Shard  Shard
	Offset int64
}

func (cond Condition) String() string {
	c := &cond.clause
	switch c.Kind {
	case CondKeyIs:
		return fmt.Sprintf("key %q has the given value of %d bytes", c.Key, len(c.Value))
	case CondKeyAbsent:
		return fmt.Sprintf("key %q is absent", c.Key)
	case CondLive:
		return fmt.Sprintf("offset %d of shard %d is live", c.Offset, c.Shard)
	case CondNext:
		return fmt.Sprintf("the next offset of shard %d is %d", c.Shard, c.Offset)
	}
	return fmt.Sprintf("unknown condition %d", c.Kind)
}

// OpKind tells operations apart. Its values are part of the formats of entries and proposals.
type OpKind uint8

const (
	OpAppend OpKind = iota + 1
	OpDelete
	OpTrimBefore
	OpPut
	OpRemove
	OpCreateShard
	OpDropShard
	// OpShare exists in entries and proposals only. In memory it is an OpAppend with Change.Shared.
	OpShare
	// OpPoint exists in entries only. In memory it is an OpAppend whose batch is staged.
	OpPoint
)

// Op is one operation of a transaction. Its content is hidden because package logstore exports the
// type. Use ChangeOf to read it.
type Op struct{ change Change }

func ChangeOf(o *Op) *Change { return &o.change }

func (c Change) Op() Op { return Op{c} }

// Change is the content of an Op. Its kind says which fields are used.
type Change struct {
	Kind   OpKind
	Shared bool // an append may share the previous operation's stored batch
	Shard  Shard
	Offset int64 // trim offset, or the file position of a staged append's batch
	Key    string
	Value  []byte
	Batch  record.Batch
	Ranges []Range
}
