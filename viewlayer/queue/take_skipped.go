package queue

import (
	"bytes"
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A withdrawal requeues the messages that it skips, and later messages must not overtake them.
// Other nodes learn of requeue records only by reading the index, which lags, and has no trace of a
// record that was replaced meanwhile. So every transaction that writes a record of skipped messages
// changes the queue's fence key, and a node takes nothing until it has read the index up to the
// current fence.

// skipped is what a node knows about a queue's skipped messages. The taking lock guards it.
type skipped struct {
	fence []byte // the index was last read while the fence key had this value
}

// catchUp reads the index if the fence has changed, and reports whether it has. Call it after
// picking requeue records, because an earlier one may then be missing.
func (s *skipped) catchUp(ctx context.Context, q *Queue) (hasChanged bool, err error) {
	if !q.v.clustered {
		return false, nil
	}
	fence, _ := q.v.store.Get(q.fenceKey())
	if bytes.Equal(fence, s.fence) {
		return false, nil
	}
	if err = q.v.follower.readUnwritten(ctx); err == nil {
		s.fence = fence
		for i := range q.parts {
			q.parts[i].mayHaveSkipped = true
		}
	}
	return true, err
}

// appendFence changes the fence if the rest of a requeue record may hold skipped messages.
func (*skipped) appendFence(ops []logstore.Op, q *Queue, part int, rest []*requeuedRecord) []logstore.Op {
	isUndelivered := func(sp claims.Span) bool { return sp.Acquired == 0 }
	hasUndelivered := func(r *requeuedRecord) bool { return slices.ContainsFunc(r.spans, isUndelivered) }
	if q.parts[part].mayHaveSkipped && slices.ContainsFunc(rest, hasUndelivered) {
		return q.appendFence(ops)
	}
	return ops
}
