package queue

import (
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A requeued message is redelivered first, so one that always fails would block its consumer
// forever. JMS applications expect the broker to prevent that. In a queue that the broker declared
// for an AMQP 1.0 link, such a message is therefore retried with a backoff, and never dropped. This
// also applies to Kafka and MQTT topics, which a producer may have created before the link
// attached.

const (
	// backoffAfter is the number of failures at which the backoff starts. It matches Artemis's default
	// delivery limit.
	backoffAfter = 10
	// The pause doubles from 1 s to 32 s. A longer one would hide the message from Loops.
	backoffFirstMillis = 1000
	backoffDoublings   = 5
)

// BackOff enables the backoff for messages that keep failing at this holder. It applies to plain
// topics and to queues declared for links. Call it before using the holder.
func (h *Holder) BackOff() { h.backsOff = true }

// delays reports whether a requeued message waits for a retry. failed includes the current requeue.
func (h *Holder) delays(q *Queue, why Why, failed uint32) bool {
	r := h.retryRulesOf(q)
	if !r.backsOff {
		return r.delays(why)
	}
	_, fails := why.counters(0, 0)
	return h.backsOff && fails > 0 && claims.Failures(failed) >= backoffAfter
}

// backoff returns the milliseconds that a message waits after so many failures.
func backoff(failed uint32) int64 {
	return backoffFirstMillis << min(max(failed, backoffAfter)-backoffAfter, backoffDoublings)
}
