package queue

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A message's counters say how often it was requeued, but not why. So each node counts a queue's
// requeues by reason, in memory (docs/reference/metrics.md#requeue-reasons).

// requeueReasons are the names of the reasons in the API and the metrics. Undelivered has none,
// because no consumer gets such a message twice.
var requeueReasons = map[Why]string{
	Nacked: "nacked", Rejected: "rejected", Recovered: "recovered", ChannelClosed: "channel_closed", ConnectionLost: "connection_lost",
	TimedOut: "timed_out", lockEnded: "timed_out", NodeLost: "node_lost", BrokerClosed: "broker_closed",
}

// replayedReason is the reason reported when an operator replays a settled message.
const replayedReason = "replayed"

// countRequeues adds requeues to the topic's metrics. It ignores a share group's requeues.
func (q *Queue) countRequeues(reason string, n int64) {
	if reason != "" && !isShare(q.t) {
		q.t.CountReturns(reason, n)
	}
}

// countLive returns how many messages the spans still have. An acknowledgement that deletes a
// record leaves its offset in the claim.
func countLive(store *logstore.Store, sh logstore.Shard, spans []claims.Span) (n int64) {
	for _, s := range spans {
		live, _ := store.LiveBetween(sh, s.First, s.End) // a deleted topic counts as empty
		n += live
	}
	return n
}
