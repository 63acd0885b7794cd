package amqp

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// workerWithJobs returns a connection with two channels. The first holds n messages of queue q.
func (b *broker) workerWithJobs(n int) *raw {
	r := b.login()
	r.channel(1)
	r.channel(2)
	for range n {
		r.publish(1, "q", "job")
		r.send(1, &wire.BasicGet{Queue: []byte("q")})
		expect[wire.BasicGetOk](r, 1)
		r.content(1)
	}
	return r
}

// resultFor returns the frames of a publish to an exchange.
func resultFor(channel uint16, exchange string) []byte {
	b := (&wire.BasicPublish{Exchange: []byte(exchange)}).AppendFrame(nil, channel)
	return wire.AppendContent(b, channel, []byte{0, 0}, []byte("result"), wire.FrameMin)
}

func (r *raw) ackAndWait(tag uint64) {
	r.send(1, &wire.BasicAck{DeliveryTag: tag}, &wire.BasicQos{})
	expect[wire.BasicQosOk](r, 1)
}

func (r *raw) expectFailedClose(code wire.Code) {
	r.t.Helper()
	if got := expect[wire.ConnectionClose](r, 0); got.ReplyCode != uint16(code) {
		r.t.Errorf("the close failed with %d %s, want %v", got.ReplyCode, got.ReplyText, code)
	}
}

func TestBarrierHoldsAcksAndTheirCreditWhileAPublishIsBlocked(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		q.declareWith("results", nil)
		put(q.t, q.Channel, "q", "acked", "rejected", "requeued", "later")
		q.expectCount(4)
		worker := q.b.open()
		q.check(worker.Qos(3, 0, false))
		jobs, err := worker.Consume("q", "", false, false, false, false, nil)
		q.check(err)
		acked, rejected, requeued := next(q.t, jobs), next(q.t, jobs), next(q.t, jobs)
		free := q.b.fillDisk()
		defer free()
		q.check(worker.Publish("", "results", false, false, client.Publishing{Body: []byte(wholeSegment())}))
		time.Sleep(time.Second)
		q.check(errors.Join(acked.Ack(false), rejected.Reject(false), requeued.Nack(false, true)))
		if d := next(q.t, jobs); string(d.Body) != "requeued" {
			q.t.Fatalf("got %s, want the requeued job", d.Body)
		}
		nothing(q.t, jobs)
		if f := q.b.server.Stats(); f.Acknowledged+f.Rejected != 0 {
			q.t.Fatalf("settlements have overtaken the result: %+v", f)
		}
		free()
		next(q.t, jobs)
		q.check(worker.Close())
		q.takeAll("q", "requeued", "later")
		q.takeAll("results", wholeSegment())
	})
}

// As in RabbitMQ, neither acks nor commits on other channels depend on the failed channel, whether
// or not the client has answered its close.
func TestFailedPublishAffectsOnlyItsChannel(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		r := q.b.workerWithJobs(3)
		r.write(resultFor(2, "missing"))
		expect[wire.ChannelClose](r, 2)
		r.write(resultFor(2, "missing"))
		r.ackAndWait(1)
		time.Sleep(time.Minute)
		r.send(2, &wire.ChannelCloseOk{})
		r.ackAndWait(2)
		r.channel(2)
		r.send(1, &wire.TxSelect{})
		expect[wire.TxSelectOk](r, 1)
		r.write(resultFor(2, "missing"))
		expect[wire.ChannelClose](r, 2)
		r.send(1, &wire.BasicAck{DeliveryTag: 3}, &wire.TxCommit{})
		expect[wire.TxCommitOk](r, 1)
		r.send(0, &wire.ConnectionClose{})
		expect[wire.ConnectionCloseOk](r, 0)
		q.takeAll("q")
	})
}

func TestFailedPublishRequeuesTheJobsOfItsChannel(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		r := q.b.workerWithJobs(1)
		r.write((&wire.BasicAck{DeliveryTag: 1}).AppendFrame(resultFor(1, "missing"), 1))
		r.channelClosed(1, wire.NotFound)
		q.takeAll("q", "job")
	})
}

// The bubble's clock would never advance if the wait were busy.
func TestBarrierDelaysAResponseBehindAHeldAck(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		r := q.b.workerWithJobs(1)
		free := q.b.fillDisk()
		defer free()
		r.publish(2, "q", wholeSegment())
		r.send(1, &wire.BasicAck{DeliveryTag: 1}, &wire.BasicQos{})
		time.Sleep(time.Second)
		isShown := false
		q.b.server.roster.Each(func(c *connection) { isShown = isShown || c.Listed.AcksBlocked.Load() })
		if !isShown {
			q.t.Error("operators are not shown the blocked ack")
		}
		free()
		expect[wire.BasicQosOk](r, 1)
	})
}

func TestBarrierFailsACloseWhoseBlockedPublishIsDropped(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		r := q.b.workerWithJobs(1)
		defer q.b.fillDisk()()
		r.publish(2, "q", wholeSegment())
		r.send(1, &wire.BasicAck{DeliveryTag: 1})
		r.send(0, &wire.ConnectionClose{})
		synctest.Wait()
		q.b.server.roster.Each(func(c *connection) { c.GiveUp() })
		r.expectFailedClose(wire.ResourceError)
		q.b.ready("q", 1)
	})
}

func TestPublishThatFailsAtItsCommitRequeuesOnlyTheJobsOfItsChannel(t *testing.T) {
	t.Parallel()
	for channel, requeued := range map[uint16]int64{1: 1, 2: 0} {
		order, nodes := newCluster(t, 1)
		seat, admin := order.Node(), nodes[0].app("q", "results")
		admin.exchange("x", "fanout", nil)
		admin.bind("x", "results", "", nil)
		behind := startNode(t, logstore.Options{FS: vfs.NewMem(), Sequencer: seat}, queue.Options{Node: "n2", Epoch: 2, Shared: true})
		r := behind.workerWithJobs(1)
		admin.ok(behind.server.o.Router.CatchUp(t.Context()))
		seat.Hold()
		defer seat.Release()
		admin.ok(admin.ExchangeDelete("x", false, false))
		r.write((&wire.BasicAck{DeliveryTag: 1}).AppendFrame(resultFor(channel, "x"), 1))
		seed.Await(t, "the ack is read", func() (is bool) {
			behind.server.roster.Each(func(c *connection) { is = is || c.settler.Barrier.IsHolding() })
			return is
		})
		seat.Release()
		r.channelClosed(channel, wire.NotFound)
		r.send(0, &wire.ConnectionClose{})
		expect[wire.ConnectionCloseOk](r, 0)
		if got := behind.server.Stats().Acknowledged; got != 1-requeued {
			t.Errorf("after a failure on channel %d, %d jobs are acknowledged", channel, got)
		}
		nodes[0].ready("q", requeued)
	}
}

// A channel with confirms makes the commit fail at once, and the other channel gets no nack.
func TestBarrierEndsAConnectionWhoseUnconfirmedPublishSharesAFailedCommit(t *testing.T) {
	t.Parallel()
	order, nodes := newCluster(t, 1)
	b := nodes[0]
	declare(t, b.open(), "q")
	r := b.workerWithJobs(0)
	r.send(2, &wire.ConfirmSelect{})
	expect[wire.ConfirmSelectOk](r, 2)
	proposed := order.Len()
	order.Hold()
	r.publish(2, "q", "in flight")
	seed.Await(t, "the first commit has begun", func() bool { return order.Len() > proposed })
	r.publish(1, "q", "unconfirmed")
	r.publish(2, "q", "confirmed")
	seed.Await(t, "both wait for the next commit", func() (do bool) {
		b.server.roster.Each(func(c *connection) { do = do || c.publisher.Waiting() == 2 })
		return do
	})
	order.Cut()
	defer order.Mend()
	expect[wire.BasicNack](r, 2)
	expect[wire.BasicNack](r, 2)
	r.closing(wire.ConnectionForced)
}
