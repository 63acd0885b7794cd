package logstore

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// replay applies a logged entry to the state machine, and checks that it yields the same offsets
// and shard numbers as it did originally.
func (r *recovery) replay(g *foundSegment, e *segment.Entry) error {
	st := r.st
	ops := make([]Op, len(r.ops))
	for i := range r.ops {
		ops[i] = r.ops[i].Op()
	}
	if r.repair {
		st.prepareRepair(r.ops)
	}
	// Conditions were checked when the entry was ordered, so check only its operations. New shard
	// numbers are verified below.
	if err := st.Check(nil, ops); err != nil && !r.repair {
		return &CorruptError{File: g.name, Pos: int64(e.Pos), What: fmt.Sprintf("entry %d cannot be applied: %v", e.Seq, err)}
	}
	var out machine.Outcome
	st.Apply(ops, &out)
	appends, creates := 0, 0
	for i := range r.ops {
		o := &r.ops[i]
		switch {
		case o.Kind == machine.OpAppend:
			if out.Bases[appends] != o.base {
				return &CorruptError{File: g.name, Pos: int64(o.pos), What: fmt.Sprintf("entry %d appends at offset %d of shard %d, but the shard's next offset is %d", e.Seq, o.base, o.Shard, out.Bases[appends])}
			}
			appends++
		case o.Kind == machine.OpCreateShard:
			if out.Shards[creates] != o.Shard {
				return &CorruptError{File: g.name, Pos: int64(e.Pos), What: fmt.Sprintf("entry %d creates shard %d, but the next shard number is %d", e.Seq, o.Shard, out.Shards[creates])}
			}
			creates++
		}
	}
	st.Seq = e.Seq
	r.ReplayedEntries++
	r.ReplayedBytes += int64(e.Size())
	return nil
}
