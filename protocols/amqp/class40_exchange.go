package amqp

import (
	"context"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

func (ch *channel) classExchange(id wire.MethodID, args []byte) error {
	m := wire.New(id)
	if m == nil {
		return ch.unknown(id)
	}
	if err := m.Decode(args); err != nil {
		return err
	}
	router := ch.c.s.o.Router
	switch m := m.(type) {
	case *wire.ExchangeDeclare:
		return ch.declareExchange(m)
	case *wire.ExchangeDelete:
		return ch.deleteExchange(m)
	case *wire.ExchangeBind:
		return ch.bindExchange(bindingChange{id, router.Bind, m.NoWait, &wire.ExchangeBindOk{}}, m)
	case *wire.ExchangeUnbind:
		change := bindingChange{id, router.Unbind, m.NoWait, &wire.ExchangeUnbindOk{}}
		return ch.bindExchange(change, (*wire.ExchangeBind)(m))
	}
	return ch.unknown(id)
}

func (ch *channel) declareExchange(m *wire.ExchangeDeclare) error {
	c := ch.c
	args, _, err := message.ParseTable(m.Arguments)
	if err != nil {
		return err
	}
	if err := c.beforeRerouting(); err != nil {
		return err
	}
	d := exchange.Declaration{
		Namespace: c.vhost, Name: string(m.Exchange), Type: exchange.Type(m.Type),
		Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: args.Clone(),
	}
	if err := c.s.o.Router.AllowDeclare(c.Rights(), d, m.Passive); err != nil {
		return err
	}
	return ch.perform(wire.ExchangeDeclareID, m.NoWait, func() (wire.Method, error) {
		if m.Passive {
			return &wire.ExchangeDeclareOk{}, c.s.o.Router.Check(c.Waits, c.vhost, d.Name)
		}
		return &wire.ExchangeDeclareOk{}, c.s.o.Router.Declare(c.Waits, d)
	})
}

func (ch *channel) deleteExchange(m *wire.ExchangeDelete) error {
	c := ch.c
	if err := c.beforeRerouting(); err != nil {
		return err
	}
	name := string(m.Exchange)
	if err := c.Rights().Allow(access.Delete, access.Exchange(name)); err != nil {
		return err
	}
	return ch.perform(wire.ExchangeDeleteID, m.NoWait, func() (wire.Method, error) {
		return &wire.ExchangeDeleteOk{}, c.s.o.Router.Delete(c.Waits, c.vhost, name, m.IfUnused)
	})
}

// bindingChange is a method that adds or removes a binding.
type bindingChange struct {
	id     wire.MethodID
	apply  func(context.Context, exchange.Binding) error // the router's Bind or Unbind
	noWait bool
	reply  wire.Method
}

func (ch *channel) bindExchange(change bindingChange, m *wire.ExchangeBind) error {
	b := exchange.Binding{
		Source: string(m.Source), Destination: string(m.Destination), ToExchange: true, Key: string(m.RoutingKey),
	}
	return ch.changeBinding(change, b, m.Arguments)
}

func (ch *channel) changeBinding(change bindingChange, b exchange.Binding, arguments []byte) (err error) {
	if b.Arguments, _, err = message.ParseTable(arguments); err != nil {
		return err
	}
	if err := ch.c.beforeRerouting(); err != nil {
		return err
	}
	b.Namespace, b.Arguments = ch.c.vhost, b.Arguments.Clone()
	if err := ch.c.s.o.Router.AllowBinding(ch.c.Waits, ch.c.Rights(), b); err != nil {
		return err
	}
	return ch.perform(change.id, change.noWait, func() (wire.Method, error) {
		return change.reply, change.apply(ch.c.Waits, b)
	})
}
