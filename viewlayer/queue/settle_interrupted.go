package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A delivery is interrupted if the broker takes the message back from a consumer that may have
// worked on it. That is not a failure, so it does not count towards the delivery limit. But the
// next consumer must be able to tell the message from one that a client has requeued without
// processing it. A message without any recorded delivery has the bit if a crash may have lost one.

// interruption returns the bit to set for a message that is requeued for this reason. Kafka's share
// groups count every delivery, and need none.
func (q *Queue) interruption(why Why) uint32 {
	if (why == TimedOut || why == NodeLost || why == BrokerClosed) && !isShare(q.t) {
		return claims.Interrupted
	}
	return 0
}
