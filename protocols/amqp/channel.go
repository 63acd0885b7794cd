package amqp

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/internal/amqpconn"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// channel is an AMQP channel. The connection's reader owns all fields, unless a comment says
// otherwise.
type channel struct {
	c      *connection
	id     uint16
	ledger amqpconn.Ledger

	hasPublished bool
	closing      bool // channel.close was sent, so frames are dropped until close-ok arrives
	content      content
	tx           *amqpconn.Transaction // nil until tx.select
	outcome      chan error            // receives the result of the background method; nil if there is none
	putOff       *putOff               // nil unless a request waits for uploads

	// Listings read confirming, transactional, prefetch and consumers, so changes go through
	// connection.show.
	transactional bool
	confirming    bool          // set by confirm.select
	sequence      atomic.Uint64 // sequence number of the last message published in confirm mode
	answered      atomic.Uint64 // the last sequence number that was confirmed or refused
	lastQueue     string        // the last declared queue, which an empty queue name refers to
	prefetch      int           // applies to new consumers; 0 means no limit
	consumers     map[string]*consumer
	replies       replyConsumer
	unsynced      bool // the channel has acknowledged messages since its last durable reply
	requeues      amqpconn.Requeues
	order         amqpconn.Order // orders the channel's publishes

	// out serializes the channel's output, so that delivery tags are in frame order and nothing
	// follows a close.
	out       sync.Mutex
	silent    bool              // only the close may still be written; out guards this field and the following ones
	converter message.Converter //
	delivered message.Delivered
	size      atomic.Int64 // moving average of the deliveries' size in bytes

	// lastDue is the 1-based index of the channel's last run in confirmer.dues. The publisher's
	// goroutine owns it.
	lastDue int
	// refusal says why a message failed when it was routed again. The publisher's goroutine sets it.
	refusal atomic.Pointer[exception]
}

func newChannel(c *connection, id uint16) *channel {
	ch := &channel{c: c, id: id, consumers: map[string]*consumer{}}
	ch.order.Barrier = &c.settler.Barrier
	ch.size.Store(sizeAtFirst)
	ch.ledger.Init(c.s.limits.UnackedMax)
	ch.converter.PropertiesMax = c.frameMax - propertiesCapacity
	ch.ledger.Holder = c.s.o.Queues.NewHolder(fmt.Sprintf("amqp %v channel %d", c.sock.RemoteAddr(), id), ch.expired)
	c.s.counts.channels.Add(1)
	return ch
}

// propertiesCapacity is the size of a header frame without its properties: the frame overhead,
// class, weight and body size.
const propertiesCapacity = wire.FrameOverhead + 12

func (ch *channel) take(f wire.Frame) error {
	switch f.Type {
	case wire.FrameMethod:
		id, args, err := wire.SplitMethod(f.Payload)
		if err != nil {
			return err
		}
		if ch.closing {
			return ch.takeClosing(id, args)
		}
		if ch.content.state != contentNone {
			return explainIf(raise(wire.UnexpectedFrame, "expected the content of basic.publish, got %v", id), id)
		}
		if id == wire.BasicPublishID { // check the most common method first, and avoid the cost of explainIf
			if err := ch.publish(args); err != nil {
				return explainIf(err, id)
			}
			return nil
		}
		return explainIf(ch.request(id, args), id)
	case wire.FrameHeader:
		if ch.closing {
			return nil
		}
		return explainIf(ch.contentHeader(f.Payload), wire.BasicPublishID)
	case wire.FrameBody:
		if ch.closing {
			return nil
		}
		return explainIf(ch.contentBody(f.Payload), wire.BasicPublishID)
	case wire.FrameHeartbeat:
		return raise(wire.FrameErrorCode, "heartbeat received on channel %d; heartbeats must use channel 0", f.Channel)
	}
	return raise(wire.FrameErrorCode, "unknown frame type %d", f.Type)
}

// takeClosing handles a method that arrives after channel.close was sent.
func (ch *channel) takeClosing(id wire.MethodID, args []byte) error {
	switch id {
	case wire.ChannelCloseOkID:
		ch.forget()
	case wire.ChannelCloseID: // the client's close crossed ours, which still needs its close-ok
		ch.c.out.End((&wire.ChannelCloseOk{}).AppendFrame(ch.c.out.Begin(), ch.id))
		return ch.c.out.Await()
	}
	return nil
}

// write appends a method, unless the channel is silent.
func (ch *channel) write(m wire.Method) {
	ch.out.Lock()
	if !ch.silent {
		ch.c.out.End(m.AppendFrame(ch.c.out.Begin(), ch.id))
	}
	ch.out.Unlock()
}

// reply answers a synchronous method, once the channel's earlier acknowledgements are on the disk.
// It blocks while the client's output is backed up, so no further request is read from that client.
func (ch *channel) reply(m wire.Method) error {
	if err := ch.syncAcks(); err != nil {
		return err
	}
	ch.write(m)
	return ch.c.out.Await()
}

// syncAcks waits until the channel's acknowledgements so far are on disk.
func (ch *channel) syncAcks() error {
	if !ch.unsynced {
		return nil
	}
	if err := ch.c.settler.Flush(); err != nil {
		return err
	}
	// After these two failures, the settler has turned acknowledgements into requeues.
	if err := ch.c.PublishFailure(); err != nil {
		return err
	}
	if e := ch.refusal.Load(); e != nil {
		return e
	}
	ch.unsynced = false
	return ch.c.MakeDurable()
}

// silence stops all further deliveries and confirms.
func (ch *channel) silence() {
	ch.ledger.Close()
	ch.out.Lock()
	ch.silent = true
	ch.out.Unlock()
}

// fail closes the channel with an error. It sends the pending confirms first.
func (ch *channel) fail(e *exception) error {
	ch.c.s.counts.channelErrors.Add(1)
	ch.c.s.o.log.Infof("connection %s: closing channel %d: %v", ch.c.Name, ch.id, e)
	await := ch.c.publisher.Uploads(&ch.order)
	if err := ch.c.flushPublishes(await == nil || await()); err != nil {
		return explain(err)
	}
	ch.closing = true
	ch.forgetContent()
	ch.silence()
	ch.c.out.End((&wire.ChannelClose{
		ReplyCode: uint16(e.code), ReplyText: e.replyText(), ClassID: e.method.Class(), MethodID: e.method.Method(),
	}).AppendFrame(ch.c.out.Begin(), ch.id))
	ch.c.cancelConsumers(ch)
	if err := ch.c.settler.Flush(); err != nil {
		return explain(err)
	}
	ch.release(e.requeueReason())
	return ch.c.out.Await()
}

// drop cancels a consumer after the settlements so far, and logs any error. If
// amqpconn.IsUnavailable is true for the error, the caller must end the connection, because the
// consumer stays until its channel closes.
func (ch *channel) drop(tag string, c *consumer) error {
	ch.remove(tag)
	err := c.Queue.Load().CancelAfter(ch.c.Waits, func() error { return ch.c.beforeLeaving(c) })
	if err != nil {
		ch.c.s.o.log.Infof("connection %s: cancelling consumer '%s': %v", ch.c.Name, tag, err)
	}
	return err
}

func (ch *channel) remove(tag string) {
	ch.ledger.Dismiss(&ch.consumers[tag].Consumer)
	ch.c.show(func() { delete(ch.consumers, tag) })
	if tag == ch.replies.tag {
		ch.replies = replyConsumer{}
	}
	ch.c.s.counts.consumers.Add(-1)
}

// release rolls the channel's transaction back and requeues its unsettled messages.
func (ch *channel) release(why queue.Why) {
	if ch.ledger.Holder == nil {
		return
	}
	if ch.hasPublished {
		ch.c.s.o.Inflow.Publishers.Add(-1)
	}
	ch.takeTx()
	ch.c.countReceived()
	if err := ch.ledger.Holder.Close(ch.c.Waits, why); err != nil {
		ch.c.s.o.log.Warnf("connection %s: cannot requeue the messages of channel %d yet; will retry: %v", ch.c.Name, ch.id, err)
	}
	ch.ledger.Holder = nil
}

func (ch *channel) forget() {
	ch.c.show(func() { delete(ch.c.channels, ch.id) })
	ch.c.s.o.Clients.CloseChannel(&ch.c.Listed)
	ch.c.last = nil
	ch.c.s.counts.channels.Add(-1)
}

// expired is called by the queue when a message exceeded its consumer timeout and was requeued.
func (ch *channel) expired(q *queue.Queue, from *queue.Consumer) {
	ch.c.Post(func() error {
		if ch.closing || ch.c.channels[ch.id] != ch {
			return nil
		}
		if ch.c.s.o.TimeoutClosesChannel { // clients may match RabbitMQ's error text
			return ch.c.onChannel(ch, raise(wire.PreconditionFailed,
				"delivery acknowledgement on channel %d timed out, because of the consumer timeout of queue '%s'", ch.id, q.Topic().Name))
		}
		if from != nil && ch.c.can.consumerCancel {
			for tag, c := range ch.consumers {
				if c.Queue.Load() == from {
					if err := ch.drop(tag, c); amqpconn.IsUnavailable(err) { // after any other error, the client is still notified
						return ch.c.onChannel(ch, err)
					}
					ch.write(&wire.BasicCancel{ConsumerTag: []byte(tag), NoWait: true})
				}
			}
			return nil // a consumer that was already cancelled needs no notification
		}
		return ch.c.onChannel(ch, raise(wire.PreconditionFailed,
			"a delivery of queue '%s' on channel %d was not acknowledged within the queue's consumer timeout", q.Topic().Name, ch.id))
	})
}
