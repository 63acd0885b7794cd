package amqp

import (
	"context"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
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
		return ch.answer(ch.declareExchange(m), m.NoWait, &wire.ExchangeDeclareOk{})
	case *wire.ExchangeDelete:
		return ch.answer(ch.deleteExchange(m), m.NoWait, &wire.ExchangeDeleteOk{})
	case *wire.ExchangeBind:
		return ch.answer(ch.bindExchange(router.Bind, m), m.NoWait, &wire.ExchangeBindOk{})
	case *wire.ExchangeUnbind:
		return ch.answer(ch.bindExchange(router.Unbind, (*wire.ExchangeBind)(m)), m.NoWait, &wire.ExchangeUnbindOk{})
	}
	return ch.unknown(id)
}

// answer replies to a method, unless it failed or the client wants no reply.
func (ch *channel) answer(err error, noWait bool, ok wire.Method) error {
	if err != nil || noWait {
		return err
	}
	return ch.reply(ok)
}

func (ch *channel) declareExchange(m *wire.ExchangeDeclare) error {
	c := ch.c
	args, _, err := message.ParseTable(m.Arguments)
	if err != nil {
		return err
	}
	if err := c.publisher.awaitRouted(); err != nil {
		return err
	}
	if m.Passive {
		return c.s.o.Router.Check(c.waits, c.vhost, string(m.Exchange))
	}
	return c.s.o.Router.Declare(c.waits, exchange.Declaration{
		Namespace: c.vhost, Name: string(m.Exchange), Type: exchange.Type(m.Type),
		Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: args,
	})
}

func (ch *channel) deleteExchange(m *wire.ExchangeDelete) error {
	c := ch.c
	if err := c.publisher.awaitRouted(); err != nil {
		return err
	}
	return c.s.o.Router.Delete(c.waits, c.vhost, string(m.Exchange), m.IfUnused)
}

// bindingChange is the router's Bind or Unbind.
type bindingChange func(context.Context, exchange.Binding) error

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
	if err := ch.c.publisher.awaitRouted(); err != nil {
		return err
	}
	b.Namespace = ch.c.vhost
	return change(ch.c.waits, b)
}
