package rabbitmq

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
)

// With Follow, each queue that has messages is read over its own channel, on a shared connection to
// its vhost (docs/internals/imports.md#many-queues).

const (
	// channelsMax is how many queues are followed at a time. RabbitMQ allows 2,047 by default.
	channelsMax = 1000
	// sharedBytes limits the deliveries that are buffered in the importer. The others wait at the
	// source.
	sharedBytes = 32 << 20
	// fewQueues is the number of queues up to which each keeps its channel while it is empty, and gets
	// the full prefetch.
	fewQueues = 8
	// crowdedPrefetch is the prefetch when there are many queues. It is small, because all held
	// messages must be stored soon after Ctrl-C.
	crowdedPrefetch = 250
	// lingerTime is how long an empty queue keeps its channel when there are many queues.
	lingerTime = 5 * time.Second
	// urgentTTL is the TTL below which a queue is always consumed, even while empty. The watcher needs
	// seconds to poll thousands of queues.
	urgentTTL = time.Minute
)

// channelsAllowed returns how many channels the queues may have. It leaves half of a user's limit
// to other connections, because the source closes the whole connection that exceeds the limit.
func (r *RabbitMQ) channelsAllowed(file definitions) int {
	var users []struct {
		Name   string
		Limits map[string]int
	}
	_ = json.Unmarshal(file["users"], &users) // RabbitMQ may write an empty table as []
	for _, u := range users {
		if most, has := u.Limits["max-channels"]; has && most >= 0 && u.Name == r.User {
			return min(most/2, channelsMax)
		}
	}
	return channelsMax
}

// moveQueue moves a queue's messages for one turn. With Follow, the queue needs its own connection
// only if it gets no channel, or if it may have made the source close the shared connection.
func (r *RabbitMQ) moveQueue(ctx context.Context, q *rabbitQueue) error {
	if !r.Follow {
		return r.moveOver(ctx, q, false)
	}
	if r.queueTurns.askers.Load() > channelsMax {
		r.warnOfTurns()
	}
	if !q.isSuspect {
		err := r.moveOver(ctx, q, true)
		if !errors.Is(err, amqpclient.ErrNoChannel) {
			q.isSuspect = errors.Is(err, errAnyQueue)
			return err
		}
		r.warnOfTurns()
	}
	return r.ownTurns.with(ctx, q.overdue(), func() error { return r.moveOver(ctx, q, false) })
}

func (r *RabbitMQ) warnOfTurns() {
	r.WarnOnce("there are too few channels for the busy queues, so some take turns, and their messages can EXPIRE at the source meanwhile; " +
		"raise its limits on channels, or divide the queues among several commands (-queues)")
}

func (r *RabbitMQ) isCrowded() bool { return r.queueTurns.askers.Load() > fewQueues }

// endsTurn reports whether a queue should release its channel. It also clears isSuspect once the
// messages that a closed connection had requeued are consumed.
func (m *queueMove) endsTurn(isEmpty, isIdle bool) bool {
	if m.q.isSuspect && (isEmpty || m.isFresh) {
		m.q.isSuspect = false
		return true
	}
	return m.isWanted(isIdle) || isEmpty && !m.q.isUrgent && m.isCrowded() && time.Since(m.active) > lingerTime
}

// isWanted reports whether another queue should get this queue's turn or channel. A dedicated
// connection is never kept, because a queue that the source refuses does not count as waiting.
func (m *queueMove) isWanted(isIdle bool) bool {
	if !m.c.isShared || m.shared.HasRefused(turnTime) {
		return isIdle || time.Since(m.began) > turnTime
	}
	return m.queueTurns.isWanted(m.began, isIdle)
}

// holdsOthersUp reports whether other queues are waiting for this queue's turn, memory or AMQP 1.0
// connection.
func (m *queueMove) holdsOthersUp() bool {
	return m.isWanted(true) || m.c.isShared && m.c.Lags() || m.c10 != nil && m.lender.isWanted(m.began, true)
}
