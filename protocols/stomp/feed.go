package stomp

import (
	"crypto/rand"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/feed"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// copyingTypes lists the exchange types that route a message to both of two equal bindings. The
// other types choose one, so their subscribers share the work and each needs its own binding.
var copyingTypes = []exchange.Type{exchange.Topic, exchange.Fanout, exchange.Direct, exchange.Headers}

// mayShare reports whether a feed would give a subscriber the same messages as its own queue d.
func (c *connection) mayShare(req *request, d queue.Declaration) bool {
	o := &c.s.o
	if req.mode != ackAuto || d.Durable || !d.AutoDelete || !d.Arguments.IsEmpty() || !req.arguments.IsEmpty() {
		return false
	}
	x, err := o.Router.Exchange(c.vhost, req.from.exchange)
	if err != nil || !slices.Contains(copyingTypes, x.Type) {
		return false
	}
	// A queue that has its consumer until it is deleted never expires.
	governs := func(key string) bool { return policy.IsQueueKey(key) && key != "expires" }
	return !slices.ContainsFunc(o.Router.Policies().Of(c.vhost).Match(policy.Classic, d.Name).Keys(), governs)
}

// openFeed subscribes to the feed of a binding. The client needs the permissions for its own queue,
// although that queue is not created, so that permissions mean what they mean in RabbitMQ. It
// returns nil without an error if the feed cannot be used.
func (c *connection) openFeed(req *request, own queue.Declaration, b *exchange.Binding) (*subscription, error) {
	o := &c.s.o
	if err := c.Rights().Allow(access.Create|access.Consume, access.QueueNamed(own.Name)); err != nil {
		return nil, err
	}
	name, err := feed.Name(c.Waits, o.Store, rand.Text, c.vhost, b.Source, b.Key, req.selector)
	if err != nil {
		return nil, err
	}
	var arguments message.TableBuilder
	arguments.Text("x-queue-type", "stream")
	// In a cluster a transient queue would be deleted with its node, while other nodes have readers.
	d := queue.Declaration{Namespace: c.vhost, Name: name, Durable: o.Store.IsFollowing(), AutoDelete: true, Purpose: feed.Purpose}
	if d.Arguments, err = arguments.Table(); err != nil {
		return nil, err
	}
	if _, err := o.Queues.Declare(c.Waits, d); errtype.Is[*queue.InequivalentError](err) || errtype.Is[*queue.LockedError](err) {
		return nil, nil // an operator has created a queue of that name
	} else if err != nil {
		return nil, err
	}
	q, err := o.Queues.Find(c.vhost, name, "")
	if err != nil {
		return nil, err
	}
	sub := c.newSubscription(req, q)
	sub.needs, sub.ownName, sub.origin.Retained = access.Consume, own.Name, false
	sub.binding.Store(b)
	if err := c.attach(sub, message.Table{}); err != nil {
		return nil, err
	}
	return sub, c.bind(sub, *b)
}
