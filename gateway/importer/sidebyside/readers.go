package sidebyside

import "github.com/polylog-broker/polylog/gateway/migration/importapi"

// A message that is published and consumed at the source bypasses the log, so the queue's Kafka and
// MQTT readers would miss it. No relay can copy it, because the default exchange has no bindings.
// The node refuses the readers of a queue that the report marks as bypassed.

const (
	hasReaders = "its Kafka and MQTT readers would miss what a worker consumes at the source; " +
		"delete their groups and subscriptions, or let them read a bound topic"
	readersMiss = "its Kafka and MQTT readers MISS what its workers consume at the source; move the workers to Polylog"
	readersLoss = "it has had workers at the source, so its Kafka and MQTT readers may have MISSED messages"
)

// These methods are called with vhost.mu held.

// noteWorkers updates isBypassed after the queue's flow was chosen. A worker that has left the
// source may only be restarting, or run periodically, so it counts until the messages flow here.
func (q *queue) noteWorkers() {
	switch {
	case q.counts[there].consumers > 0:
		q.isBypassed = true
	case q.flow == flow{true, there}:
		q.isBypassed = false
	case q.flow.isOn, !q.demand.polled[there].IsZero():
		q.isBypassed = true
	}
	if q.isBypassed && q.isRead {
		q.noteLoss(readersLoss)
	}
}

// judgeReaders keeps the workers of a queue with readers from rolling back. It returns the conflict
// if they are at the source already. The queue itself may move then, because that is the remedy.
func (q *queue) judgeReaders(row *importapi.Row) (conflict string) {
	row.IsBypassed = q.isBypassed
	switch {
	case q.isRead && q.isBypassed:
		row.BlockRollback(readersMiss)
		return readersMiss
	case q.isRead:
		row.BlockRollback(hasReaders)
	}
	return ""
}
