package stomp

import (
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// emptiedStep is how often a subscription that has lost its binding checks whether it has received
// all earlier messages.
const emptiedStep = time.Second

// bind binds the queue or feed of a subscription. The loss of the binding ends the subscription,
// because the client would miss messages without knowing it.
func (c *connection) bind(sub *subscription, b exchange.Binding) error {
	b.Destination = sub.origin.Topic
	if err := c.s.o.Router.Bind(c.Waits, b); err != nil {
		return err
	}
	sub.unwatch = c.s.o.Router.WatchBinding(sub.source.Topic(), b, func() { go sub.endUnbound() })
	return nil
}

// endUnbound ends a subscription once it has received the messages that were routed to it, because
// its queue may be deleted with it. It does not wait while another binding brings more.
func (sub *subscription) endUnbound() {
	c := sub.c
	for !sub.isEmptied() && !c.s.o.Router.IsBound(sub.source.Topic()) {
		if !c.Pause(emptiedStep) || !sub.isListed() {
			return
		}
	}
	sub.Cancelled("the exchange '" + sub.binding.Load().Source + "' was deleted, or the subscription's queue or binding, " +
		"or this node has lost track of the bindings")
}

// isEmptied delivers the ready messages. It reports whether none are left, or the queue has failed.
func (sub *subscription) isEmptied() bool {
	c, refusals := sub.c, sub.refusals.Load()
	// The last message that was routed is readable only when it is durable.
	if c.s.o.Store.AwaitDurable(c.Waits) != nil || sub.Queue.Load().Drain(c.Waits) != nil {
		return true
	}
	if sub.refusals.Load() != refusals {
		return false
	}
	if sub.ownName != "" || sub.origin.Streamed { // a stream keeps the messages that its reader has received
		return true
	}
	ready, err := sub.source.Ready()
	return ready == 0 || err != nil
}

func (sub *subscription) isListed() bool {
	sub.c.listing.Lock()
	defer sub.c.listing.Unlock()
	return sub.c.subscriptions[sub.key] == sub
}
