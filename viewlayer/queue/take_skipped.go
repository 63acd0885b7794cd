package queue

import (
	"bytes"
	"slices"
)

// A withdrawal requeues the messages that it skips, and later messages must not overtake them.
// Other nodes learn of requeue records only by reading the index, which lags, and has no trace of a
// record that was replaced meanwhile. So every transaction that writes a record of skipped messages
// changes the queue's fence key, and a node takes nothing until it has read the index up to the
// current fence.

// skipped is what a node knows about a partition's skipped messages. The taking lock guards it.
type skipped struct {
	fence     []byte // the index was last read while the fence key had this value
	mayRemain bool   // set from a change of the fence until no requeued message is left
}

// readFence returns the fence key's value, and whether the index must be read for it.
func (s *skipped) readFence(q *Queue) (fence []byte, isNew bool) {
	if !q.v.clustered {
		return nil, false
	}
	fence, _ = q.v.store.Get(q.fenceKey())
	return fence, !bytes.Equal(fence, s.fence)
}

// mayBeIn reports whether the requeue records may hold skipped messages.
func (s *skipped) mayBeIn(records []*requeuedRecord) bool {
	return s.mayRemain && slices.ContainsFunc(records, func(r *requeuedRecord) bool {
		return len(leadingRedeliveries(r.spans)) < len(r.spans)
	})
}
