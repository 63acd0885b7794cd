package queue

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
)

// AllPartitions is the Partition of a Position that stands for every partition.
const AllPartitions = -1

// errEnough ends eachReady early.
var errEnough = errors.New("no more messages are wanted")

// Peek shows ready messages from an offset on, until show returns false, and changes nothing. It
// goes through one partition after the other, the highest priority first. Deliveries wait
// meanwhile, so show must not block.
func (q *Queue) Peek(ctx context.Context, from Position, show func(*Delivery) bool) error {
	q, err := q.lockLatest(ctx)
	if err != nil {
		return err
	}
	defer q.taking.pass()
	parts := q.serviceOrder()
	if from.Partition != AllPartitions {
		parts, err = []int{from.Partition}, q.checkPartition(from.Partition)
	}
	for ; err == nil && len(parts) > 0; parts = parts[1:] {
		err = q.eachReady(parts[0], logstore.Range{From: from.Offset, To: maxOffset}, func(it *item, _ *returnedRecord) error {
			if !show(&Delivery{
				Queue: q, Record: it.rec, Timestamp: it.ts, Offset: it.offset, Partition: int32(parts[0]),
				Acquired: it.acquired, Failed: it.failed,
			}) {
				return errEnough
			}
			return nil
		})
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// serviceOrder returns all partitions, the highest priority first. The taking lock is held.
func (q *Queue) serviceOrder() []int {
	parts := make([]int, len(q.parts))
	for i := range parts {
		parts[i] = i
	}
	copy(parts, q.byPriority)
	return parts
}
