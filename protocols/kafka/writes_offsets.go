package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/group"
)

// offsetsTogether bounds the offsets of the requests that share a commit. They fit one transaction.
const offsetsTogether = 4096

// checkedCommit is an OffsetCommit request with the partitions that exist, and its response so far.
type checkedCommit struct {
	call *call
	move *group.CommitRequest
	resp *kmsg.OffsetCommitResponse
	out  []*kmsg.OffsetCommitResponseTopicPartition // the response entry of each offset in move
}

// offsetsWrite holds consecutive offset commits of one member in one generation.
type offsetsWrite struct {
	requests []checkedCommit
	offsets  int
}

func (w *offsetsWrite) isAnswered() bool { return true }

func (w *offsetsWrite) absorb(next pendingWrite) bool {
	n, ok := next.(*offsetsWrite)
	if !ok || w.offsets+n.offsets > offsetsTogether {
		return false
	}
	a, b := w.requests[0].move, n.requests[0].move
	if a.Group != b.Group || a.MemberID != b.MemberID || a.InstanceID != b.InstanceID || a.Generation != b.Generation || a.Retention != b.Retention {
		return false
	}
	w.requests, w.offsets = append(w.requests, n.requests...), w.offsets+n.offsets
	return true
}

func (w *offsetsWrite) refuse(err error) {
	for _, r := range w.requests {
		r.answer(nil, err)
	}
}

func (w *offsetsWrite) commit() { commitOffsets(w.requests) }

// commitOffsets commits the requests together. The group may reject that because of one partition,
// and each half is then tried separately.
func commitOffsets(requests []checkedCommit) {
	c, all := requests[0].call, *requests[0].move
	for _, r := range requests[1:] {
		all.Bookmarks = append(all.Bookmarks, r.move.Bookmarks...)
	}
	ctx, cancel := c.commitContext()
	refused, err := c.server.opts.Groups.Commit(ctx, &all)
	cancel()
	if half := len(requests) / 2; half > 0 && err != nil && !errtype.Is[*group.UnavailableError](err) {
		commitOffsets(requests[:half])
		commitOffsets(requests[half:])
		return
	}
	for _, r := range requests {
		own := min(len(r.out), len(refused))
		r.answer(refused[:own], err)
		refused = refused[own:]
	}
}
