package bench

import (
	"fmt"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// These are the AMQP queue features that a load can use. With each of them, every message must
// still arrive.
const (
	// limitsFeature gives the queues a TTL and a length limit, which no message reaches.
	limitsFeature = "limits"
	// deadLetterFeature puts an entrance queue before each queue. The consumers reject all messages
	// there, and a message counts when its dead letter arrives.
	deadLetterFeature = "dead-letter"
	// priorityFeature cycles the messages through all priorities.
	priorityFeature = "priority"

	priorityLevels = 5
	// entranceSuffix is the suffix of the entrance queues' names and of their consumer tags.
	entranceSuffix = "-in"
)

func (l *Load) checkFeature() error {
	switch l.Feature {
	case "":
	case limitsFeature, deadLetterFeature, priorityFeature:
		if l.Exchange != "" {
			return fmt.Errorf("the feature %s requires the default exchange", l.Feature)
		}
	default:
		return fmt.Errorf("the feature must be one of limits, dead-letter and priority, not %q", l.Feature)
	}
	return nil
}

// queueSuffixes returns the name suffixes of the real queues that make up each queue of the load.
// Producers publish to the last one.
func (l *Load) queueSuffixes() []string {
	if l.Feature == deadLetterFeature {
		return []string{"", entranceSuffix}
	}
	return []string{""}
}

// envelopes returns how many different envelopes the messages have: one for each binding or
// priority.
func (l *Load) envelopes() int {
	if l.Feature == priorityFeature {
		return priorityLevels
	}
	return max(l.Bindings, 1)
}

func (a *AMQP) queueArguments(r *round, queue int, suffix string) ([]byte, error) {
	var b message.TableBuilder
	if a.QueueType != "" {
		b.Text("x-queue-type", a.QueueType)
	}
	switch {
	case suffix == entranceSuffix:
		b.Text("x-dead-letter-exchange", "")
		b.Text("x-dead-letter-routing-key", string(a.queue(r, queue, "")))
	case r.load.Feature == limitsFeature:
		b.Int32("x-message-ttl", 3_600_000)
		b.Int32("x-max-length", 1_000_000_000)
	case r.load.Feature == priorityFeature && a.QueueType != "quorum":
		b.Int32("x-max-priority", priorityLevels-1)
	}
	t, err := b.Table()
	return t.Bytes(), err
}
