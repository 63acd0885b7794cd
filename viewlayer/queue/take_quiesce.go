package queue

import "context"

// In a cluster a message can be claimed for this node and not yet delivered: as a provisional claim
// that is unread or waits for the dispatcher, or in a consumer's preclaim buffer. An operation that
// must not miss or overtake such messages calls quiesce with its row of the table below. Purges and
// deletions also have the other nodes do so (take_recall.go).

// barrier is a set of steps. They run in this order.
type barrier uint8

const (
	withdrawOwn        barrier = 1 << iota // withdraw requests and deliver their provisional claims; costs a round trip
	awaitProvisional                       // read the applied provisional claims; costs a local fsync
	deliverProvisional                     // deliver or return the provisional claims that were read
	settleNoAck                            // delete the messages that no-ack consumers have received
	requeueBuffered                        // requeue the preclaimed messages
)

// Each operation runs only the steps that it needs. Otherwise a get would cost another round trip.
const (
	beforeTake          = withdrawOwn
	beforeUnregistering = withdrawOwn // a cancel, or the cleanup of a deleted queue
	beforeDrain         = withdrawOwn | deliverProvisional | requeueBuffered
	beforeGet           = requeueBuffered
	beforePurge         = requeueBuffered                      // follows a recall
	afterCatchUp        = deliverProvisional | requeueBuffered // an empty get, a drop, a redrive or a replay
	beforeRecall        = awaitProvisional | deliverProvisional | settleNoAck
	beforeRecallReply   = awaitProvisional | deliverProvisional | settleNoAck | requeueBuffered
	beforeOrphanCheck   = deliverProvisional
)

// quiesce runs the steps of a barrier. withdrawOwn also removes the registrations of cancelled
// consumers. The caller holds the taking lock.
func (q *Queue) quiesce(ctx context.Context, b barrier, leaving ...*onAppendRegistration) (err error) {
	if !q.v.clustered {
		return nil
	}
	isDue := func(step barrier) bool { return err == nil && b&step != 0 }
	if isDue(withdrawOwn) {
		err = q.stopOnAppend(ctx, leaving...)
	}
	if isDue(awaitProvisional) && q.onAppend.table.Expects() {
		err = q.v.readApplied(ctx)
	}
	if isDue(deliverProvisional) {
		_, err = q.deliverAssigned(ctx) // each provisional claim has woken the dispatcher too
	}
	if isDue(settleNoAck) {
		err = q.settleAutoAcks(ctx)
	}
	if isDue(requeueBuffered) {
		for _, c := range q.localConsumers() {
			c.preclaimer.revoke()
		}
		err = q.requeueRevoked(ctx)
	}
	return err
}

func (q *Queue) lockQuiesced(ctx context.Context, b barrier) (*Queue, error) {
	q, err := q.lock(ctx)
	if err != nil {
		return nil, err
	}
	if err := q.quiesce(ctx, b); err != nil {
		q.taking.unlock()
		return nil, err
	}
	return q, nil
}

// passBarrier is quiesce for a caller that does not hold the taking lock.
func (q *Queue) passBarrier(ctx context.Context, b barrier) error {
	q, err := q.lockQuiesced(ctx, b)
	if err == nil {
		q.taking.unlock()
	}
	return err
}
