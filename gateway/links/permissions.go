package links

import (
	"cmp"
	"fmt"
	"sync/atomic"

	"github.com/polylog-broker/polylog/gateway/links/pump"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// A link that reads an exchange declares and binds a queue of its own. That queue outlasts the
// permissions that it was created with, so the link checks them for as long as it runs.

// requireCached is like require, for an expensive check. A check that has passed is repeated only
// after the creator's permissions have changed.
func (a *attempt) requireCached(check func() error) error {
	var passedAt atomic.Int64
	passedAt.Store(-1)
	return a.require(func() error {
		changes := a.changes.Load()
		if passedAt.Load() == changes {
			return nil
		}
		err := check()
		if err == nil {
			passedAt.Store(changes)
		}
		return err
	})
}

// allowOwnQueue checks that the creator could declare a queue and bind it.
func (s *local) allowOwnQueue(name string, arguments message.Table) error {
	d := queue.Declaration{Namespace: s.at.vhost, Name: name, Durable: true, Arguments: arguments}
	if err := s.Queues.AllowDeclare(s.principal, &d); err != nil {
		return err
	}
	return s.Queues.Allow(s.principal, access.Bind, name)
}

// requireOwnQueue checks the permissions that a shovel from a local exchange needs.
func (a *attempt) requireOwnQueue(from side) error {
	s, isLocal := from.(*local)
	if !isLocal {
		return nil
	}
	b := a.ownBinding()
	b.Namespace = s.at.vhost
	return cmp.Or(
		a.require(func() error { return s.Router.AllowReading(s.principal, b) }),
		a.requireCached(func() error { return s.allowOwnQueue(b.Destination, a.from.arguments) }),
	)
}

// requirePermissions checks the permissions that a federated exchange with a local upstream needs.
func (f *funnel) requirePermissions() error {
	s, isLocal := f.side.(*local)
	if !isLocal {
		return nil
	}
	source := access.Exchange(*f.a.from.exchange)
	if err := f.a.require(func() error { return s.principal.Allow(access.Read, source) }); err != nil {
		return err
	}
	return f.a.requireCached(func() error {
		for _, suffix := range []string{" A", " B"} {
			if err := s.principal.Allow(access.Create|access.Bind|access.Read, access.Exchange(f.queue+suffix)); err != nil {
				return err
			}
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, b := range f.bound {
			b.Namespace = s.at.vhost
			if err := s.Router.AllowReading(s.principal, b); err != nil {
				return err
			}
		}
		return s.allowOwnQueue(f.queue, f.a.from.arguments)
	})
}

// adviseOnOwnQueue adds the remedy if a remote source denies a shovel access to its own queue.
// RabbitMQ's shovel uses a server-named queue, so a user who was set up for it often has only
// ^amq\.gen.
func (a *attempt) adviseOnOwnQueue(from side, err error) error {
	s, isRemote := from.(*remoteVhost)
	if !isRemote || a.from.queue != "" || errtype.Is[refusal](err) || errtype.Is[pump.Fatal](err) {
		return err
	}
	why := err
	if codeOf(err) == wire.NotFound { // a queue that the user may not inspect was assumed to exist
		_, _, why = s.count(a.ownQueue())
	}
	if codeOf(why) != wire.AccessRefused {
		return err
	}
	return fmt.Errorf(`a shovel from an exchange uses a named queue, so grant the remote user configure, write and read on '^shovel\.', `+
		"and read on the exchange, or set src-queue to a queue that is bound there: %w", why)
}
