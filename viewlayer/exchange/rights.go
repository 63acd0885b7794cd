package exchange

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// allowPublish checks the publisher's rights on a message's exchange, and on its routing key and
// those of CC and BCC. As in RabbitMQ, the bindings behind the exchange are not checked.
func (r *Router) allowPublish(namespace string, to *Route) error {
	p, name := to.Publisher, borrow(to.Message.Exchange)
	if name == "" {
		for _, key := range to.keys {
			queue := access.QueueNamed(borrow(key))
			if t, err := r.topics.FindBytes(namespace, key); err == nil {
				queue = access.Topic(t)
			}
			if err := p.Allow(access.Put, queue); err != nil {
				return err
			}
		}
		return nil
	}
	if err := p.Allow(access.Publish, access.Exchange(name)); err != nil {
		return err
	}
	if x := to.lookUp(r.table.Load(), namespace, to.Message.Exchange); x == nil || x.matches != Topic {
		return nil
	}
	for _, key := range to.keys {
		if err := p.AllowKey(access.Publish, name, borrow(key)); err != nil {
			return err
		}
	}
	return nil
}

// AllowDeclare checks that a principal may declare an exchange, or look for it if passive is set.
// The error is an *access.RefusedError.
func (r *Router) AllowDeclare(p *access.Principal, d Declaration, passive bool) error {
	x := access.Exchange(d.Name)
	if passive {
		return p.Allow(access.Describe, x)
	}
	if err := p.Allow(access.Create, x); err != nil {
		return err
	}
	if alternate := textOf(d.Arguments, argAlternate); alternate != nil {
		return p.AllowForwarding(r.topics, x, string(alternate), nil)
	}
	return nil
}

// AllowBinding checks that a principal may add or remove a binding. The error is an
// *access.RefusedError, or the store's.
func (r *Router) AllowBinding(ctx context.Context, p *access.Principal, b Binding) error {
	if p.IsUnrestricted() {
		return nil
	}
	// The key rule applies to a topic exchange that another node has just declared too.
	if r.store.IsFollowing() {
		if err := r.CatchUp(ctx); err != nil {
			return err
		}
	}
	destination := access.Exchange(b.Destination)
	if !b.ToExchange {
		destination = access.FindQueue(r.topics, b.Namespace, b.Destination)
	}
	if err := p.Allow(access.Bind, destination); err != nil {
		return err
	}
	if err := p.Allow(access.Read, access.Exchange(b.Source)); err != nil {
		return err
	}
	var scratch Route
	if x := scratch.lookUp(r.table.Load(), b.Namespace, []byte(b.Source)); x != nil && x.matches != Topic {
		return nil
	}
	return p.AllowKey(access.Read, b.Source, b.Key)
}
