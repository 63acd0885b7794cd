package rabbitmq

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// These warnings describe behaviour that changes for clients even though all definitions are
// copied.

// quorumTimeout is Polylog's default consumer timeout for quorum queues. Other queues have none.
const quorumTimeout = 30 * time.Minute

const delayWarning = "the TTL restarts for each message that is imported from a delay queue, so it is dead-lettered up to a whole TTL LATE; " +
	"to avoid that, run -follow -both until these queues are empty at the source"

// delay returns the TTL of a queue that dead-letters its expired messages, and otherwise 0.
func (f queueFacts) delay() time.Duration {
	if argument, policy := f.values("dead-letter-exchange"); argument == nil && policy == nil {
		return 0
	}
	ms, _ := f.limit("message-ttl")
	return time.Duration(ms) * time.Millisecond
}

func (f queueFacts) describeDelay() string {
	return fmt.Sprintf("%v (%v)", identity{Vhost: f.Vhost, Name: f.Name}, f.delay())
}

func (r *RabbitMQ) warnOfDelays(names []string) {
	if len(names) > 0 {
		r.WarnOnce("%s: %s", delayWarning, importer.SomeOf(names))
	}
}

// surveyQueues warns, in a dry run, about queues that will behave differently. RabbitMQ's API shows
// consumer_timeout only for each consumer.
func (r *RabbitMQ) surveyQueues(ctx context.Context) {
	facts := r.readFacts(ctx)
	var delays, raised []string
	for key, f := range facts {
		if !r.Vhosts.Matches(f.Vhost) || !r.Queues.Matches(f.Name) {
			delete(facts, key)
		} else if f.delay() > 0 {
			delays = append(delays, f.describeDelay())
		}
	}
	r.warnOfDelays(delays)
	if r.cancelsHere && !r.source.isLike43() {
		r.WarnOnce("at a consumer timeout RabbitMQ %s closes the channel with 406, but Polylog sends basic.cancel, which some clients "+
			"take for a deleted queue; to close the channel here too, set queue.consumer_timeout_action=close", r.source.Version)
	}
	var consumers []sourceConsumer
	if err := r.askOnce(ctx, "consumers", &consumers); err != nil {
		r.WarnOnce("the source's consumer_timeout was NOT checked; if it is over %v, set the policy key consumer-timeout: %v", quorumTimeout, err)
	}
	for _, c := range consumers {
		if ms, is := c.raisedTimeout(facts[[2]string{c.Queue.Vhost, c.Queue.Name}]); is {
			raised = append(raised, fmt.Sprintf("%v (consumer-timeout=%d)", c.Queue, ms))
		}
	}
	if len(raised) > 0 {
		r.WarnOnce("the source's consumer_timeout is not copied, and Polylog cancels a quorum queue's consumer that holds a message for %v; "+
			"add the key consumer-timeout to the source's policy of these queues: %s", quorumTimeout, importer.SomeOf(raised))
	}
}

// sourceConsumer is an entry of the management API's list of consumers.
type sourceConsumer struct {
	Queue     identity
	Timeout   any `json:"consumer_timeout"` // in ms, or a word if it is disabled
	Arguments any
}

// raisedTimeout returns the timeout that a policy must set, if only the source's configuration
// gives the consumer more time than Polylog would.
func (c sourceConsumer) raisedTimeout(queue queueFacts) (ms int64, isRaised bool) {
	arguments, _ := c.Arguments.(map[string]any)
	if _, isCopied := queue.limit("consumer-timeout"); isCopied || queue.Type != "quorum" || arguments["x-consumer-timeout"] != nil {
		return 0, false
	}
	if _, isDisabled := c.Timeout.(string); isDisabled {
		const month = 30 * 24 * time.Hour // RabbitMQ's policies have no value for "none"
		return month.Milliseconds(), true
	}
	timeout, _ := c.Timeout.(float64)
	return int64(timeout), int64(timeout) > quorumTimeout.Milliseconds()
}

// hasStrictPriorities reports whether the source orders priorities strictly. Before RabbitMQ 4.3,
// quorum queues treat priority 0 and no priority alike.
func (o *overview) hasStrictPriorities() bool { return o.isLike43() }

// isLike43 reports whether the source behaves as RabbitMQ 4.3 does, which is Polylog's model.
func (o *overview) isLike43() bool {
	var major, minor int
	_, _ = fmt.Sscanf(o.Version, "%d.%d", &major, &minor) // an unknown version gets the warning
	return o.Product == polylog || major > 4 || major == 4 && minor >= 3
}

func (r *RabbitMQ) warnOfPriorities(file definitions) {
	if r.source.hasStrictPriorities() || r.wasJoined {
		return
	}
	var names []string
	for _, e := range file.entries("queues") {
		if q := queueOf(e); q.isQuorum && r.Queues.Matches(e.Name) {
			names = append(names, q.String())
		}
	}
	if len(names) > 0 {
		r.WarnOnce("unlike RabbitMQ %s, Polylog's quorum queues deliver messages without a priority BEFORE those with priority 0, which aio-pika sends; "+
			"to keep the publishing order, set an operator policy with %s=true at Polylog for: %s", r.source.Version, ignorePriorities, importer.SomeOf(names))
	}
}
