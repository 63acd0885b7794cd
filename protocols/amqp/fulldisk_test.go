package amqp

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// wholeSegment returns a body that needs a new file, for which a full disk has no room.
var wholeSegment = sync.OnceValue(func() string { return strings.Repeat("x", segmentBytes) })

// fillDisk takes the disk's free space away, and returns the function that gives it back.
func (b *broker) fillDisk() (free func()) {
	disk := b.fs.(*vfs.Mem)
	disk.SetCapacity(disk.Used())
	return func() { disk.SetCapacity(-1) }
}

func TestACopyThatWaitsForDiskSpaceHoldsUpNoOtherSettlement(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args    client.Table
		requeue bool
		target  string
	}{
		{lettersTo("dead", client.Table{"x-consumer-timeout": 1000}), false, "dead"},
		{lettersTo("dead", client.Table{"x-delivery-limit": 0}), true, "dead"},
		{client.Table{"x-requeue": "tail"}, true, "q"},
	} {
		withTimedQueue(t, c.args, func(q timedQueue) {
			q.declareWith("dead", nil)
			put(q.t, q.Channel, "q", wholeSegment(), "small")
			large, small := q.expectGet(wholeSegment(), 1), q.expectGet("small", 0)
			free := q.b.fillDisk()
			defer free()
			q.check(errors.Join(large.Reject(c.requeue), small.Ack(false)))
			q.sweepAfter(2 * time.Second)
			if f := q.b.queues.Stats(); f.Settled != 1 || f.Out != 1 {
				q.t.Fatalf("%v: %d messages are settled and %d unsettled, want 1 each", c.args, f.Settled, f.Out)
			}
			q.expectCount(0)
			q.check(q.Close())
			free()
			for i := 0; i < 10 && q.b.queues.Stats().Out > 0; i++ {
				q.sweepAfter(time.Second)
			}
			q.b.ready(c.target, 1)
			q.Channel = q.b.open()
			q.takeAll(c.target, wholeSegment())
			q.takeAll("q")
		})
	}
}

func TestTxWaitsForDiskSpaceAndThenCommitsOnce(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("dead", nil), func(q timedQueue) {
		q.declareWith("dead", nil)
		q.declareWith("out", client.Table{"x-message-deduplication": true})
		conn := q.b.dial()
		blocked := conn.NotifyBlocked(make(chan client.Blocking, 2))
		ch, err := conn.Channel()
		q.check(err)
		put(q.t, ch, "q", "first", "acked", "rejected")
		worker := peer{ch, q.t}
		first, acked, rejected := worker.gets("first"), worker.gets("acked"), worker.gets("rejected")
		free := q.b.fillDisk()
		defer free()
		q.check(errors.Join(ch.Tx(), first.Ack(false), ch.TxCommit())) // acks alone need no room

		result := client.Publishing{MessageId: "id", Body: []byte(wholeSegment())}
		q.check(errors.Join(acked.Ack(false), rejected.Reject(false), ch.Publish("", "out", false, false, result)))
		committed := make(chan error, 1)
		go func() { committed <- ch.TxCommit() }()
		if !(<-blocked).Active {
			q.t.Fatalf("the commit did not wait: %v", <-committed)
		}
		q.takeAll("dead")
		free()
		if q.check(<-committed); (<-blocked).Active {
			q.t.Error("the connection is still blocked")
		}
		q.check(ch.Close())
		q.takeAll("out", wholeSegment())
		q.takeAll("dead", "rejected")
		q.takeAll("q")
	})
}

func TestExpiryGoesOnSoonAfterTheDiskHasRoomAgain(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("dead", nil), func(q timedQueue) {
		q.declareWith("dead", nil)
		q.put(wholeSegment(), "100")
		q.expectCount(1)
		expirer, free := q.b.queues.NewExpirer(), q.b.fillDisk()
		rounds := func() {
			for range 5 {
				_, err := expirer.Round(q.t.Context())
				q.check(err)
				time.Sleep(time.Second)
			}
		}
		rounds()
		q.takeAll("dead")
		free()
		rounds()
		q.takeAll("dead", wholeSegment())
	})
}

func TestAQueueWhoseExpiredHeadWaitsForDiskSpaceCanBePurged(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("dead", nil), func(q timedQueue) {
		q.declareWith("dead", nil)
		q.put(wholeSegment(), "100")
		q.expectCount(1)
		defer q.b.fillDisk()()
		time.Sleep(time.Second)
		_, _, err := q.b.open().Get("q", true)
		refusedWith(q.t, err, wire.ResourceError)
		_, err = q.QueuePurge("q", false)
		q.check(err)
		q.takeAll("q")
	})
}

func TestOnlyTheDeadLettersOfALostConnectionWaitForDiskSpace(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, lettersTo("dead", client.Table{"x-delivery-limit": 1}), func(q timedQueue) {
		q.declareWith("dead", nil)
		put(q.t, q.Channel, "q", wholeSegment(), "small")
		q.check(q.expectGet(wholeSegment(), 1).Reject(true))
		r := q.b.login()
		r.channel(1)
		for range 2 {
			r.send(1, &wire.BasicGet{Queue: []byte("q")})
			expect[wire.BasicGetOk](r, 1)
			r.content(1)
		}
		free := q.b.fillDisk()
		defer free()
		q.check(r.sock.Close())
		q.sweepAfter(time.Second)
		q.takeAll("q", "small")
		q.takeAll("dead")
		free()
		q.sweepAfter(2 * time.Second)
		q.takeAll("dead", wholeSegment())
	})
}

func TestBlockedPublishesOutliveTheirConnectionUnlessTheyAwaitConfirms(t *testing.T) {
	t.Parallel()
	for confirms, want := range map[bool][]string{false: {wholeSegment(), "second"}, true: nil} {
		withTimedQueue(t, nil, func(q timedQueue) {
			r := q.b.workerWithJobs(1)
			if confirms {
				r.send(2, &wire.ConfirmSelect{})
				expect[wire.ConfirmSelectOk](r, 2)
			}
			free := q.b.fillDisk()
			defer free()
			r.publish(2, "q", wholeSegment())
			time.Sleep(time.Second)
			r.publish(2, "q", "second")
			r.send(1, &wire.BasicAck{DeliveryTag: 1})
			q.check(r.sock.Close())
			time.Sleep(time.Minute)
			q.takeAll("q", "job")
			free()
			time.Sleep(time.Second)
			q.takeAll("q", want...)
		})
	}
}

func TestAnAckFreesItsDeduplicationIDWhilePublishingIsBlocked(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-message-deduplication": true}, func(q timedQueue) {
		send := func(id, body string) {
			q.check(q.Publish("", "q", false, false, client.Publishing{Headers: client.Table{"x-deduplication-header": id}, Body: []byte(body)}))
		}
		q.declareWith("results", nil)
		send("a", "job")
		send("b", "other job")
		job := q.expectGet("job", 1)
		free := q.b.fillDisk()
		defer free()
		for _, result := range []string{wholeSegment(), "shares its commit with the retry"} {
			q.check(q.Publish("", "results", false, false, client.Publishing{Body: []byte(result)}))
			q.sweepAfter(time.Second)
		}
		q.check(job.Ack(false))
		send("a", "retry")
		send("a", "duplicate of the retry")
		send("b", "duplicate of the other job")
		q.sweepAfter(time.Second)
		if out := q.b.queues.Stats().Out; out != 1 {
			q.t.Fatalf("%d messages are unsettled, so the ack was not held", out)
		}
		free()
		q.expectGet("other job", 1)
		q.expectGet("retry", 0)
	})
}
