package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// AllPartitions is the Partition of a Position that stands for every partition.
const AllPartitions = -1

// errEnough ends eachReady early.
var errEnough = errors.New("no more messages are wanted")

// Peek shows ready messages from an offset on, until show returns false, and changes nothing. It
// visits the partitions from the highest priority to the lowest. Deliveries wait meanwhile, so show
// must not block.
func (q *Queue) Peek(ctx context.Context, from Position, show func(*Delivery) bool) error {
	p := peeking{from: from, show: show, next: from.Offset}
	err := q.v.store.AwaitRemote(ctx, func() error { return p.resume(ctx, q) })
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// peeking is the progress of a Peek, which releases the taking lock while it waits for the bucket.
type peeking struct {
	from  Position
	show  func(*Delivery) bool
	parts []int // remaining partitions; nil before the first attempt
	next  int64 // next offset in parts[0]
}

func (p *peeking) resume(ctx context.Context, q *Queue) error {
	q, err := q.lockLatest(ctx)
	if err != nil {
		return err
	}
	defer q.taking.unlock()
	if p.from.Partition != AllPartitions {
		p.parts, err = []int{p.from.Partition}, q.checkPartition(p.from.Partition)
	} else if p.parts == nil {
		p.parts = q.serviceOrder()
	}
	for err == nil && len(p.parts) > 0 {
		part := p.parts[0]
		err = q.eachReady(part, logstore.Range{From: p.next, To: maxOffset}, func(it *item, _ *requeuedRecord) error {
			p.next = it.offset + 1
			if !p.show(&Delivery{
				Queue: q, Record: it.rec, Timestamp: it.ts, Offset: it.offset, Partition: int32(part),
				Acquired: it.acquired, Failed: claims.Failures(it.failed),
			}) {
				return errEnough
			}
			return nil
		})
		if err == nil {
			p.parts, p.next = p.parts[1:], p.from.Offset
		}
	}
	return err
}

// serviceOrder returns all partitions, the highest priority first. The caller holds the taking
// lock.
func (q *Queue) serviceOrder() []int {
	parts := make([]int, len(q.parts))
	for i := range parts {
		parts[i] = i
	}
	copy(parts, q.byPriority)
	return parts
}
