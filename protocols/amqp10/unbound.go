package amqp10

import (
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// emptiedStep is how often a subscription without a binding checks whether its queue is empty.
const emptiedStep = time.Second

// watchBinding detaches a subscription to an exchange once nothing more can arrive, and the client
// has settled every message. The queue is deleted with the link, so an earlier detach would lose
// messages.
func (to *consumer) watchBinding(exchange string) {
	router := to.s.c.srv.o.Router
	look := func() {
		switch {
		case to.ctx.Err() != nil:
		case router.IsBound(to.source.Topic()) || !to.isEmptied():
			to.watchBinding(exchange)
		default:
			to.fail(raise(wire.ResourceDeleted, "exchange '%s' or the link's binding to it was deleted", exchange), queue.BrokerClosed)
		}
	}
	router.AfterUnbound(to.source.Topic(), func() { time.AfterFunc(emptiedStep, look) })
}

// isEmptied reports whether all messages of the link's queue are known to be settled.
func (to *consumer) isEmptied() bool {
	to.s.mu.Lock()
	holds := to.unsettled > 0
	to.s.mu.Unlock()
	// The last message that was routed is readable only when it is durable.
	if holds || to.s.c.srv.o.Store.AwaitDurable(to.ctx) != nil {
		return false
	}
	if ready, err := to.source.Ready(); ready > 0 || err != nil {
		return false
	}
	u, err := to.source.Unsettled(to.ctx)
	return err == nil && u.Unacknowledged()+u.Requeued+u.Delayed == 0
}
