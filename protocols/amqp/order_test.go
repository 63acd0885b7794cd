package amqp

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func TestRejectionsBecomeDeadLettersBeforeWhatFollowsThem(t *testing.T) {
	t.Parallel()
	const rounds, each = 5, 10
	frame := func(m wire.Method) []byte { return m.AppendFrame(nil, 1) }
	for name, next := range map[string][]byte{
		"cancel":           frame(&wire.BasicCancel{ConsumerTag: []byte("c")}),
		"cancel, no-wait":  frame(&wire.BasicCancel{ConsumerTag: []byte("c"), NoWait: true}),
		"channel.close":    frame(&wire.ChannelClose{}),
		"channel error":    frame(&wire.BasicAck{DeliveryTag: 999}),
		"connection.close": (&wire.ConnectionClose{}).AppendFrame(nil, 0),
		"lost socket":      nil,
		"queue.delete":     frame(&wire.QueueDelete{}),
		"queue.unbind":     frame(&wire.QueueUnbind{Queue: []byte("dead"), Exchange: []byte("dlx")}),
		"exchange.delete":  frame(&wire.ExchangeDelete{Exchange: []byte("dlx")}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBroker(t)
			declare(t, b.open(), "dead")
			for round := range rounds {
				r, queue := b.login(), drawName("q")
				r.channel(1)
				r.send(1,
					&wire.ExchangeDeclare{Exchange: []byte("dlx"), Type: []byte("fanout"), NoWait: true},
					&wire.QueueBind{Queue: []byte("dead"), Exchange: []byte("dlx"), NoWait: true},
					&wire.QueueDeclare{Queue: []byte(queue), AutoDelete: true, NoWait: true, Arguments: table(t, "x-dead-letter-exchange", "dlx")},
					&wire.BasicConsume{ConsumerTag: []byte("c"), NoWait: true})
				var rejections []byte
				for tag := range uint64(each) {
					r.publish(1, queue, "m")
					expect[wire.BasicDeliver](r, 1)
					r.content(1)
					rejections = append(rejections, frame(&wire.BasicReject{DeliveryTag: tag + 1})...)
				}
				r.write(append(rejections, next...))
				if next != nil && name != "cancel, no-wait" {
					r.frame() // the answer
				}
				r.sock.Close()
				b.ready("dead", int64(each*(round+1)))
			}
		})
	}
}

func TestAPublishToAnotherQueueDoesNotWaitForARequeue(t *testing.T) {
	t.Parallel()
	order, nodes := newCluster(t, 1)
	b := nodes[0]
	ch := b.open()
	declare(t, ch, "q")
	declare(t, ch, "other")
	put(t, ch, "q", "a")
	a, _, err := ch.Get("q", false)
	if err != nil {
		t.Fatal(err)
	}
	order.Hold()
	defer order.Release()
	before := b.server.counts.published.Load()
	publish := func() error { return ch.Publish("", "other", false, false, client.Publishing{}) }
	if err := errors.Join(a.Nack(false, true), publish(), publish()); err != nil {
		t.Fatal(err)
	}
	// The reader counts a message before it waits, so the second one shows that it has gone on.
	seed.Await(t, "both messages are read", func() bool { return b.server.counts.published.Load() == before+2 })
}

// roomless is a replicated log that can refuse all proposals, as a full disk does.
type roomless struct {
	*logtest.Order
	isFull atomic.Bool
}

func (r *roomless) Propose(ctx context.Context, proposal []byte) error {
	if r.isFull.Load() {
		return &logstore.DiskFullError{Err: vfs.ErrNoSpace}
	}
	return r.Order.Propose(ctx, proposal)
}

func TestAPublishBehindARequeueWithoutRoomIsToldThatItIsBlocked(t *testing.T) {
	t.Parallel()
	order := &roomless{Order: logtest.New()}
	b := startNode(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order}, queue.Options{Node: "n1", Epoch: 1, Shared: true})
	ch := b.open()
	declare(t, ch, "q")
	put(t, ch, "q", "a")
	a, _, err := ch.Get("q", false)
	if err != nil {
		t.Fatal(err)
	}
	order.isFull.Store(true)
	defer order.isFull.Store(false)
	if err := a.Nack(false, true); err != nil {
		t.Fatal(err)
	}
	put(t, ch, "q", "b")
	seed.Await(t, "publishing is blocked", func() bool { return b.server.Stats().PublishersBlocked == 1 })
}
