package amqp

import (
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// In a cluster, another node may have answered a bind that this node has not applied yet. So a
// gathering is committed under the condition that no binding has changed, and its messages are
// routed again if one has (docs/decisions/0019-routing-is-checked-at-commit.md).

// store puts a gathering into the log, routed by all bindings that were answered before it arrived.
func (p *publisher) store(g *gathering, wait logstore.Durability) error {
	txn := logstore.Txn{Wait: wait}
	if g.version != nil {
		txn.If = []logstore.Condition{g.version.Unchanged()}
		if p.c.s.o.Router.IsOutdated(g.version) {
			g.messages.Reset() // the conflict is certain, so only the condition needs to travel
		}
	}
	err := p.commit(g, txn)
	if errors.Is(err, logstore.ErrConflict) {
		return p.reroute(g, logstore.Txn{Wait: wait})
	}
	return err
}

// reroute routes and stores the messages of a gathering after a conflict. It needs no condition:
// the conflict was ordered after every change that was answered before the messages arrived.
func (p *publisher) reroute(g *gathering, txn logstore.Txn) error {
	c := p.c
	c.s.o.Router.Refresh()
	g.messages.Reset()
	g.unroutable = 0
	var to exchange.Route
	for m := range g.spool.all {
		if m.ch.refused {
			continue
		}
		err := c.s.o.Router.Route(c.vhost, &m.Published, &to)
		if err == nil && !g.messages.Fits(to.Queues, &to.Message) {
			if err := p.commit(g, txn); err != nil {
				return err
			}
			g.messages.Reset()
		}
		switch {
		case err != nil:
		case len(to.Queues) > 0:
			number := g.messages.Len()
			err = g.add(m, &to, c.s.o.Now().UnixMilli())
			if misfit := g.messages.Misfit(number); misfit != nil && m.sequence == 0 {
				err = misfit // only the end of the channel can tell the publisher
			}
		case m.mandatory:
			m.ch.sendBack(&to.Message)
		default:
			g.unroutable++
		}
		if err != nil {
			m.ch.refuse(err)
		}
	}
	return p.commit(g, txn)
}

// refuse closes the channel for a message that it had accepted by outdated bindings. Confirms that
// are still due become basic.nack. The publisher's goroutine calls it.
func (ch *channel) refuse(err error) {
	ch.refused = true
	ch.c.Post(func() error {
		if ch.closing || ch.c.channels[ch.id] != ch {
			return nil
		}
		return ch.c.onChannel(ch, explainIf(err, wire.BasicPublishID))
	})
}

// awaitRouted waits until no message of the connection can be routed again. The reader calls it
// before it changes bindings, so that the change does not apply to earlier messages.
func (p *publisher) awaitRouted() error {
	if !p.provisional {
		return nil
	}
	err := p.flush()
	p.provisional = err != nil
	return err
}
