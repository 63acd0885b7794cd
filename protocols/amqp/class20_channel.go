package amqp

import (
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func (c *connection) openChannel(id uint16, args []byte) error {
	var m wire.ChannelOpen
	if err := m.Decode(args); err != nil {
		return err
	}
	// RabbitMQ limits the number of channels, but accepts any channel number. aio-pika's numbers grow
	// without bound.
	if len(c.channels) >= int(c.channelMax) {
		return raise(wire.NotAllowed, "number of channels opened (%d) has reached the negotiated channel_max (%d)", len(c.channels), c.channelMax)
	}
	if err := c.admitChannel(); err != nil {
		return raise(wire.ResourceError, "%v", err)
	}
	if err := c.s.o.Clients.OpenChannel(&c.Listed); err != nil {
		return raise(wire.NotAllowed, "%v", err)
	}
	ch := newChannel(c, id)
	c.show(func() { c.channels[id] = ch })
	return ch.reply(&wire.ChannelOpenOk{})
}

// method handles a method on an open channel, other than basic.publish.
func (ch *channel) method(id wire.MethodID, args []byte) error {
	switch id.Class() {
	case wire.ClassChannel:
		return ch.classChannel(id, args)
	case wire.ClassBasic:
		return ch.classBasic(id, args)
	case wire.ClassQueue:
		return ch.classQueue(id, args)
	case wire.ClassConfirm:
		return ch.classConfirm(id, args)
	case wire.ClassExchange:
		return ch.classExchange(id, args)
	case wire.ClassTx:
		return ch.classTx(id, args)
	case wire.ClassAccess:
		return ch.classAccess(id, args)
	case wire.ClassConnection:
		return raise(wire.CommandInvalid, "%v received on channel %d; it must use channel 0", id, ch.id)
	}
	return ch.unknown(id)
}

// unknown returns the error for an unknown method, or for one that clients may not send.
func (ch *channel) unknown(id wire.MethodID) error {
	if wire.New(id) == nil {
		return raise(wire.NotImplemented, "unknown %v", id)
	}
	return raise(wire.CommandInvalid, "%v is not expected from a client", id)
}

func (ch *channel) classChannel(id wire.MethodID, args []byte) error {
	switch id {
	case wire.ChannelOpenID:
		return raise(wire.ChannelError, "second 'channel.open' seen on channel %d", ch.id)
	case wire.ChannelFlowID:
		var m wire.ChannelFlow
		if err := m.Decode(args); err != nil {
			return err
		}
		// Deliveries in flight may still precede the response, but none may follow it (1.5.2.6).
		if err := ch.ledger.Stop(!m.Active, ch.c.s.o.Store.Available); err != nil {
			return err
		}
		return ch.reply(&wire.ChannelFlowOk{Active: m.Active})
	case wire.ChannelCloseID:
		var m wire.ChannelClose
		if err := m.Decode(args); err != nil {
			return err
		}
		return ch.close()
	}
	return ch.unknown(id)
}

// close shuts the channel down cleanly. Before it writes close-ok, the channel's publishes are
// confirmed, its acknowledgements are on the disk, and its unacknowledged messages are requeued.
func (ch *channel) close() error {
	if err := ch.c.awaitRouted(); err != nil {
		return err
	}
	ch.c.cancelConsumers(ch)
	if err := ch.c.settled(); err != nil {
		return err
	}
	if e := ch.refusal.Load(); e != nil { // the broker's close crosses the client's
		if err := ch.c.onChannel(ch, e); err != nil {
			return err
		}
		return ch.takeClosing(wire.ChannelCloseID, nil)
	}
	ch.silence()
	ch.release(queue.ChannelClosed)
	if err := ch.syncAcks(); err != nil {
		return err
	}
	ch.forget()
	ch.c.out.End((&wire.ChannelCloseOk{}).AppendFrame(ch.c.out.Begin(), ch.id))
	return ch.c.out.Await()
}

// classAccess handles the access class of AMQP 0-8. As in RabbitMQ, there are no realms, and every
// ticket is accepted.
func (ch *channel) classAccess(id wire.MethodID, args []byte) error {
	if id != wire.AccessRequestID {
		return ch.unknown(id)
	}
	var m wire.AccessRequest
	if err := m.Decode(args); err != nil {
		return err
	}
	return ch.reply(&wire.AccessRequestOk{Ticket: 1})
}
