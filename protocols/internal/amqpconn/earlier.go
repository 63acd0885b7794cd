package amqpconn

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// AwaitEarlier waits until the messages that were added before the call are committed, or have
// failed. Unlike Flush, it waits neither for later messages nor for a blocked commit, and any
// goroutine may call it.
func (p *Publisher[T]) AwaitEarlier() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.running {
		return
	}
	last := p.commits
	if p.spare == nil {
		last++
	}
	if p.filling.count() > 0 {
		last++
	}
	for p.commits < last && p.err == nil && p.blocked == nil {
		p.awaitIdle()
	}
}

// MayRefuse reports whether a queue of a route refuses messages while it is full. The outcome of
// such a publish depends on the client's requeues, so neither may overtake the other.
func MayRefuse(to *exchange.Route) bool {
	return slices.ContainsFunc(to.Queues, func(t *topic.Topic) bool { return t.Overflow == topic.RejectPublish })
}
