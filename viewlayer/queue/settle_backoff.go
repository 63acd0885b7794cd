package queue

import (
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
)

// A requeued message comes before all others, so one that always fails would stop its consumer for
// good. JMS applications count on their broker to prevent that. In a queue that the broker has
// declared for a link, such a message therefore becomes a delayed retry, which loses nothing.
// The same holds in a topic of Kafka or MQTT, whose producer may have come before the link.

const (
	// backoffAfter is the number of failures after which Artemis ends a message.
	backoffAfter = 10
	// The pause doubles from 1 s to 32 s. A longer one would hide the message from Loops.
	backoffFirstMillis = 1000
	backoffDoublings   = 5
)

// BackOff makes the messages wait that keep failing at this holder, in the queues that the broker
// has declared for links, and in topics. It is called before the holder is used.
func (h *Holder) BackOff() { h.backsOff = true }

// delays reports whether a requeued message waits for a retry. failed includes this return.
func (h *Holder) delays(q *Queue, why Why, failed uint32) bool {
	r := &q.rules().retry
	if !r.backsOff {
		return r.delays(why)
	}
	_, fails := why.counters(0, 0)
	// An older node would leave the waiting message out of the queue's counts and purges.
	return h.backsOff && fails > 0 && claims.Failures(failed) >= backoffAfter && q.v.store.AllHaveRevision(revision.LinkQueues)
}

// backoff returns the milliseconds that a message waits after so many failures.
func backoff(failed uint32) int64 {
	return backoffFirstMillis << min(max(failed, backoffAfter)-backoffAfter, backoffDoublings)
}
