package amqp

import (
	"bytes"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
)

// A request waits for earlier publishes, and publishes to direct queues wait for an upload. The
// reader defers such a request, so that the other channels continue. The next frame on the same
// channel waits for it.

// putOffMax limits the size of a deferred request, because no budget counts it.
const putOffMax = 4 << 10

// putOff is a deferred request, which waits for uploads.
type putOff struct {
	id    wire.MethodID
	args  []byte
	await func() (ended bool)
}

// request handles a method other than basic.publish, after any uploads that precede it.
func (ch *channel) request(id wire.MethodID, args []byte) error {
	c := ch.c
	var of *amqpconn.Order
	switch id {
	case wire.ChannelCloseID, wire.TxCommitID:
		// These methods cannot reveal other channels' messages, but a commit's acks must follow those
		// messages.
		if id == wire.ChannelCloseID || ch.tx == nil || ch.tx.Deliveries == 0 {
			of = &ch.order
		}
	case wire.QueueDeclareID, wire.QueuePurgeID, wire.QueueDeleteID, wire.BasicConsumeID, wire.BasicGetID:
	default:
		reroutes := id.Class() == wire.ClassExchange || id.Class() == wire.ClassQueue || id == wire.BasicCancelID
		if !reroutes || !c.provisional {
			return ch.method(id, args)
		}
	}
	await := c.publisher.Uploads(of)
	if await == nil || len(c.channels) == 1 || len(args) > putOffMax || !wantsReply(id, args) {
		return ch.methodPast(await == nil, id, args)
	}
	if id == wire.ChannelCloseID { // the client discards any further deliveries
		c.cancelConsumers(ch)
	}
	r := &putOff{id, bytes.Clone(args), await}
	ch.putOff = r
	c.awaiting.Go(func() {
		await()
		c.Post(func() error {
			if ch.putOff != r {
				return nil
			}
			return ch.resume()
		})
	})
	return nil
}

// resume handles the channel's deferred request, if any. Its error closes the connection.
func (ch *channel) resume() error {
	r := ch.putOff
	if r == nil {
		return nil
	}
	ch.putOff = nil
	if ch.closing {
		return ch.takeClosing(r.id, r.args)
	}
	return ch.c.onChannel(ch, explainIf(ch.methodPast(r.await(), r.id, r.args), r.id))
}

// methodPast handles a method. The method waits for no upload if the uploads that preceded it have
// finished.
func (ch *channel) methodPast(ended bool, id wire.MethodID, args []byte) error {
	ch.c.passesUploads = ended
	defer func() { ch.c.passesUploads = false }()
	return ch.method(id, args)
}

// flushPublishes waits for the connection's publishes, or only for those that need no upload.
func (c *connection) flushPublishes(passesUploads bool) error {
	if passesUploads {
		return c.publisher.FlushPlain()
	}
	return c.publisher.Flush()
}

// wantsReply reports whether the client waits for a request's response. A client that does not wait
// cannot know when its other channels may rely on the request.
func wantsReply(id wire.MethodID, args []byte) bool {
	m := wire.New(id)
	if m == nil || m.Decode(args) != nil {
		return false
	}
	switch m := m.(type) {
	case *wire.ExchangeDeclare:
		return !m.NoWait
	case *wire.ExchangeDelete:
		return !m.NoWait
	case *wire.ExchangeBind:
		return !m.NoWait
	case *wire.ExchangeUnbind:
		return !m.NoWait
	case *wire.QueueDeclare:
		return !m.NoWait
	case *wire.QueueBind:
		return !m.NoWait
	case *wire.QueuePurge:
		return !m.NoWait
	case *wire.QueueDelete:
		return !m.NoWait
	case *wire.BasicConsume:
		return !m.NoWait
	case *wire.BasicCancel:
		return !m.NoWait
	}
	return true
}
