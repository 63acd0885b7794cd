package rabbitmq

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// A quorum queue of RabbitMQ up to 4.2 counts every return of a message, and drops the message when
// the count is over its delivery limit. So the import takes only what the node has room for, and
// the node stores all that was taken. Because a crash still returns what is held, the import holds
// several messages only if each survives that (docs/internals/imports.md#quorum-queues).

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
	case m.room != nil && *m.room <= 0:
		return 0
	// A queue delivers its returned messages first, so the ones behind a fresh one are fresh too.
	case m.q.deliveryLimit == 0 || !m.isFresh:
		return 1
	case m.room != nil:
		return int(min(*m.room, int64(most)))
	}
	return most
}

// needsOtherWindow reports whether the consumer's prefetch is too large, or much too small. A
// quorum queue changes it only for a new consumer.
func (m *queueMove) needsOtherWindow() bool {
	window := m.window()
	return window < m.c.prefetch || window >= 2*m.c.prefetch
}

// awaitRoom waits until the node takes a message of a quorum queue, or notes that none is left.
func (m *queueMove) awaitRoom(ctx context.Context) error {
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
		if s.Room != nil && *s.Room <= 0 {
			m.warnOfExpiry()
			return errNoRoom
		}
		return nil
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// mayCancel reports whether no message is on its way to a consumer that has stopped acknowledging.
// RabbitMQ would return such a message to a quorum queue.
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

// defaultDeliveryLimit is that of RabbitMQ 4.
const defaultDeliveryLimit = 20

// deliveryLimitOf reads a delivery limit, of which a negative one is none.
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

// lowerLimits gives each queue the lowest delivery limit that a policy may give it. It ignores the
// policies' priorities, because a limit that is too low only makes the move more careful. The
// management API's own answer lags behind a new policy.
func (r *RabbitMQ) lowerLimits(file definitions) {
	var policies []policy
	var parameters []struct {
		Vhost, Component string
		Value            policy
	}
	_ = json.Unmarshal(file["policies"], &policies)     // an absent section has none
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

// mayMatcher takes the outcome of compiling a pattern. The function that it returns is false only
// for the names that the pattern surely does not match.
func mayMatcher(matches func(string) (bool, error), invalid error) func(name string) bool {
	return func(name string) bool {
		if invalid != nil {
			return true
		}
		is, err := matches(name)
		return is || err != nil
	}
}
