package rabbitmq

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// Up to RabbitMQ 4.2, a quorum queue counts every requeue of a message, and drops the message when
// the count exceeds its delivery limit. The import therefore consumes only what the node has room
// for, and the node stores everything that was consumed. A crash still requeues the held messages,
// so the import holds several only if each would survive that
// (docs/internals/imports.md#quorum-queues).

// window returns how many messages may be held.
func (m *queueMove) window() int {
	most := prefetch
	if m.q.wasFull {
		most = 1
	} else if m.isCrowded() {
		most = crowdedPrefetch
	}
	switch {
	case !m.q.isQuorum:
		return most
	case m.capacity != nil && *m.capacity <= 0:
		return 0
	// A queue delivers requeued messages first, so after one new message, all others are new too.
	case m.q.deliveryLimit == 0 || !m.isFresh:
		return 1
	case m.capacity != nil:
		return int(min(*m.capacity, int64(most)))
	}
	return most
}

// needsOtherWindow reports whether the consumer's prefetch is too large, or much too small. A
// quorum queue applies a new prefetch only to a new consumer.
func (m *queueMove) needsOtherWindow() bool {
	window := m.window()
	return window < m.c.prefetch || window >= 2*m.c.prefetch
}

// awaitCapacity waits until the node has room for a message of a quorum queue, or until the source
// queue is empty.
func (m *queueMove) awaitCapacity(ctx context.Context) error {
	if !m.q.isQuorum {
		return nil
	}
	if m.c.consumers > 0 && !m.Follow && m.ReadBy == ReadBy091 { // the last message may have filled the queue
		length, err := answerOf[*wire.QueueDeclareOk](m.c, askLength(m.q.name))
		if err != nil {
			return err
		}
		if m.isDone = length.MessageCount == 0; m.isDone {
			return nil
		}
	}
	_, err := m.offer(ctx, new(deliveries), func(s importapi.Stored) error {
		if s.FreeSpace != nil && *s.FreeSpace <= 0 {
			m.warnOfExpiry()
			return errTargetFull
		}
		return nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// mayCancel reports whether no message is in flight to a consumer that has stopped acknowledging.
// RabbitMQ would requeue such a message, which a quorum queue counts.
func (m *queueMove) mayCancel(last *deliveries, stopping time.Time) bool {
	holdsAll := m.c.stored-m.c.acknowledged >= uint64(m.c.prefetch)
	return !m.q.isQuorum || holdsAll || last.paused && time.Since(stopping) >= idleTime
}

func (m *queueMove) warnOfExpiry() {
	if m.q.visitEvery > 0 {
		m.WarnOnce("%v is full here, so it gets no consumer at the source, and can EXPIRE there with its messages", m.q)
	}
}

func (m *queueMove) warnOfReturn() {
	if m.q.isQuorum {
		m.WarnOnce("%v had messages requeued, which RabbitMQ up to 4.2 counts towards its delivery limit: "+
			"remove the cause before the next run, or the first of them may be DROPPED there", m.q)
	}
}

// policy is a policy or an operator policy in a definitions file.
type policy struct {
	Vhost, Pattern string
	Definition     struct {
		DeliveryLimit any `json:"delivery-limit"`
	}
}

// defaultDeliveryLimit is RabbitMQ 4's default.
const defaultDeliveryLimit = 20

// deliveryLimitOf parses a delivery limit. A negative value means no limit.
func deliveryLimitOf(value any) int64 {
	n, is := value.(float64)
	switch {
	case !is:
		return defaultDeliveryLimit
	case n < 0:
		return math.MaxInt32
	}
	return int64(min(n, math.MaxInt32))
}

// lowerLimits gives each queue the lowest delivery limit of any matching policy. It ignores the
// policies' priorities, because too low a limit only makes the import more careful. It cannot use
// the management API's effective policy, which lags.
func (r *RabbitMQ) lowerLimits(file definitions) {
	var policies []policy
	var parameters []struct {
		Vhost, Component string
		Value            policy
	}
	_ = json.Unmarshal(file["policies"], &policies)     // an absent section has no entries
	_ = json.Unmarshal(file["parameters"], &parameters) // other components have other values
	for _, p := range parameters {
		if p.Component == "operator_policy" {
			p.Value.Vhost = p.Vhost
			policies = append(policies, p.Value)
		}
	}
	for _, p := range slices.DeleteFunc(policies, func(p policy) bool { return p.Definition.DeliveryLimit == nil }) {
		mayMatch := mayMatcher(compilePolicyPattern(p.Pattern))
		for _, q := range r.queues {
			if q.vhost == p.Vhost && mayMatch(q.name) {
				q.deliveryLimit = min(q.deliveryLimit, deliveryLimitOf(p.Definition.DeliveryLimit))
			}
		}
	}
}

// mayMatcher returns a matcher for a pattern that may have failed to compile. It is false only for
// names that certainly do not match.
func mayMatcher(matches func(string) (bool, error), invalid error) func(name string) bool {
	return func(name string) bool {
		if invalid != nil {
			return true
		}
		is, err := matches(name)
		return is || err != nil
	}
}
