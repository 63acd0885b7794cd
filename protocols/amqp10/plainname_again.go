package amqp10

import (
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A sender to a name in use does not wait for its node to catch up, so the node may not have heard
// of the name's first subscriber. The commit then routes the message and resolves its name again.

// guess holds the parts of a message's address that the commit needs for that.
type guess struct {
	isQueue bool // the client did not say what it meant, and the node has chosen the queue
	key     keying
}

// guess returns the guess for the message that is being published.
func (p *producer) guess() guess {
	if !p.target.isGuess || !p.target.isQueue() {
		return guess{}
	}
	return guess{isQueue: true, key: keyingOf(&p.l.s.c.input.sections)}
}

// makeProvisional makes the commit check the bindings, which other routes to a queue do not need.
func (c *connection) makeProvisional(g guess, m *message.Published) error {
	o, t := &c.srv.o, &c.input
	if !g.isQueue || !o.Store.IsFollowing() || len(t.route.Queues) != 1 || o.Queues.IsTaken(t.route.Queues[0]) {
		return nil
	}
	o.Router.HasTopicBindings(c.vhost, &t.probe)
	t.route.Version = t.probe.Version
	if c.weighAgain(g, m) { // that version may be newer than the guess
		return c.findRoute(m)
	}
	return nil
}

// weighAgain also addresses a message to the subscribers if weigh would now do so, and reports
// whether it did. It is safe for concurrent use.
func (c *connection) weighAgain(g guess, m *message.Published) bool {
	o := &c.srv.o
	if !g.isQueue {
		return false
	}
	names := exchange.Names{Router: o.Router, Namespace: c.vhost}
	stored := names.Find(string(m.RoutingKey))
	if stored == nil || o.Queues.IsTaken(stored) || !hasOtherReaders(&names, stored, g.key) ||
		!c.Rights().May(access.Put, access.Topic(stored)) || !mayPublishToTopic(c.Rights(), stored.Name) {
		return false
	}
	m.Exchange, m.Optional, m.AlsoByName = []byte(topicExchange), true, true
	return true
}
