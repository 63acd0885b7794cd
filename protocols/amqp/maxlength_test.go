package amqp

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// burst publishes without waiting, and returns the bodies that got basic.nack.
func burst(t *testing.T, ch *client.Channel, exchange string, bodies ...string) (nacked []string) {
	var confirms []*client.DeferredConfirmation
	for _, body := range bodies {
		c, err := ch.PublishWithDeferredConfirm(exchange, "q", false, false, client.Publishing{Body: []byte(body)})
		if err != nil {
			t.Error(err)
			return nil
		}
		confirms = append(confirms, c)
	}
	for i, c := range confirms {
		if !c.Wait() {
			nacked = append(nacked, bodies[i])
		}
	}
	return nacked
}

func (q timedQueue) expectNacks(exchange string, bodies []string, want ...string) {
	q.t.Helper()
	if got := burst(q.t, q.Channel, exchange, bodies...); !slices.Equal(got, want) {
		q.t.Fatalf("%q were refused, want %q", got, want)
	}
	q.check(nil)
}

func TestDropHeadCountsOnlyReadyMessages(t *testing.T) {
	t.Parallel()
	for _, limit := range []client.Table{{"x-max-length": 2}, {"x-max-length-bytes": 5, "x-overflow": "drop-head"}} {
		withTimedQueue(t, lettersTo("dead", limit), func(q timedQueue) {
			q.declareWith("dead", nil)
			q.put("m0", "")
			held := q.expectGet("m0", 0)
			q.expectNacks("", []string{"m1", "m2", "m3", "m4"})
			q.takeAll("dead", "m1", "m2")
			q.check(held.Nack(false, true))
			q.takeAll("dead", "m0")
			q.takeAll("q", "m3", "m4")
		})
	}
}

func TestAMessageLargerThanTheLimitEmptiesTheQueue(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-max-length-bytes": 5}, func(q timedQueue) {
		q.expectNacks("", []string{"a", "too large"})
		q.expectCount(0)
	})
}

func TestMessagesForAWaitingConsumerDoNotCount(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"drop-head", "reject-publish"} {
		withTimedQueue(t, client.Table{"x-max-length": 1, "x-overflow": mode}, func(q timedQueue) {
			q.check(q.Qos(20, 0, false))
			deliveries, err := q.Consume("q", "", false, false, false, false, nil)
			q.check(err)
			bodies := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
			stays, nacked := "z", []string(nil)
			if mode == "reject-publish" {
				stays, nacked = bodies[20], bodies[21:]
			}
			q.expectNacks("", bodies, nacked...)
			for _, want := range bodies[:20] {
				if d := next(q.t, deliveries); string(d.Body) != want {
					q.t.Fatalf("%s: got %s, want %s", mode, d.Body, want)
				}
			}
			q.takeAll("q", stays)
		})
	}
}

func TestAFullQueueRefusesSingleMessagesOfAGroup(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"reject-publish", "reject-publish-dlx"} {
		withTimedQueue(t, lettersTo("dead", client.Table{"x-max-length": 3, "x-max-length-bytes": 4, "x-overflow": mode}), func(q timedQueue) {
			q.declareWith("dead", nil)
			q.declareWith("other", nil)
			q.check(q.QueueBind("q", "", "amq.fanout", false, nil))
			q.check(q.QueueBind("other", "", "amq.fanout", false, nil))
			shared := strings.Repeat("s", 8<<10)
			bodies, refused := []string{"a", "four", "b", shared, "c", "d"}, []string{"four", shared, "d"}
			q.expectNacks("amq.fanout", bodies, refused...)
			q.takeAll("other", bodies...)
			if mode == "reject-publish" {
				refused = nil
			}
			for _, d := range q.takeAll("dead", refused...) {
				expectDeaths(q.t, d, "q", "maxlen", 1)
			}
			held := q.expectGet("a", 2)
			q.expectNacks("", []string{"e", "f"}, "f")
			q.check(held.Nack(false, true)) // a requeue may exceed the limit
			q.takeAll("q", "a", "b", "c", "e")
		})
	}
}

func TestExpiredMessagesLeaveRoom(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, client.Table{"x-max-length": 1, "x-overflow": "reject-publish"}, func(q timedQueue) {
		q.put("old", "10")
		time.Sleep(10 * time.Millisecond)
		q.expectNacks("", []string{"new", "more"}, "more")
	})
}

func TestRacingPublishersFillAQueueExactly(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	ch := b.app()
	_, err := ch.QueueDeclare("q", true, false, false, false, client.Table{"x-max-length": 700, "x-overflow": "reject-publish"})
	ch.ok(err)
	var nacked atomic.Int64
	var wg sync.WaitGroup
	for range 4 {
		ch := b.app().confirming().Channel
		wg.Go(func() { nacked.Add(int64(len(burst(t, ch, "", make([]string, 200)...)))) })
	}
	if wg.Wait(); nacked.Load() != 100 {
		t.Errorf("%d of 800 messages were refused, want 100", nacked.Load())
	}
	b.afterPowerCut().ready("q", 700)
}

func TestATransactionThatOverflowsIsRolledBack(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	ch := b.app("other")
	_, err := ch.QueueDeclare("q", true, false, false, false, client.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
	ch.ok(errors.Join(err, ch.Tx()))
	put(t, ch.Channel, "q", "a")
	ch.ok(ch.TxCommit())
	put(t, ch.Channel, "other", "b")
	put(t, ch.Channel, "q", "c", "d")
	refusedWith(t, ch.TxCommit(), wire.PreconditionFailed)
	b.ready("other", 0)
	put(t, b.open(), "q", "e")
	b.ready("q", 2)
}

func TestMessagesThatAreRoutedAgainAreRefusedOnce(t *testing.T) {
	t.Parallel()
	current, behind := newLaggingCluster(t)
	admin, publisher := current.app("dead"), behind.app().confirming()
	_, err := admin.QueueDeclare("q", true, false, false, false, lettersTo("dead", client.Table{"x-max-length": 1, "x-overflow": "reject-publish-dlx"}))
	admin.ok(err)
	admin.bind("amq.direct", "q", "q", nil)
	first := burst(t, publisher.Channel, "amq.direct", "a", "b") // routed to no queue at first
	admin.bind("amq.direct", "q", "another key", nil)
	if nacked := append(first, burst(t, publisher.Channel, "amq.direct", "c")...); !slices.Equal(nacked, []string{"b", "c"}) {
		t.Errorf("%q were refused", nacked)
	}
	admin.holds("q", "a")
	admin.holds("dead", "b", "c")
}
