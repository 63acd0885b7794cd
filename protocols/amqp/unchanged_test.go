package amqp

import (
	"maps"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// These tests hold what applications that were written for RabbitMQ rely on.

// A queue with a length limit of 0 dead-letters every message at once.
func passingTo(queue, strategy string) client.Table {
	return lettersTo(queue, client.Table{"x-max-length": 0, "x-dead-letter-strategy": strategy})
}

func TestAMessageThatAClientPublishedIsInNoCycle(t *testing.T) {
	t.Parallel()
	for _, strategy := range []string{"at-most-once", "at-least-once"} {
		withTimedQueue(t, nil, func(q timedQueue) {
			q.declareWith("a", passingTo("b", strategy))
			q.declareWith("b", passingTo("c", strategy))
			q.declareWith("c", passingTo("q", strategy))
			var headers client.Table
			for round := 1; round <= 3; round++ {
				q.check(q.Publish("", "a", false, false, client.Publishing{Body: []byte("m"), Headers: headers}))
				d := q.takeAll("q", "m")[0]
				expectDeaths(q.t, d, "c", "maxlen", round, "b", "maxlen", round, "a", "maxlen", round)
				headers = d.Headers
			}
		})
	}
}

func TestAParkedLetterStaysOutOfItsCycle(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, passingTo("second", "at-most-once"), func(q timedQueue) {
		q.declareWith("second", client.Table{"x-max-length": 0, "x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-least-once"})
		q.declareWith("outside", nil)
		q.put("m", "")
		for _, name := range []string{"q", "outside"} {
			q.check(q.QueueBind(name, "", "amq.fanout", false, nil))
		}
		_, err := q.b.queues.NewExpirer().Round(q.t.Context())
		q.check(err)
		q.takeAll("outside", "m")
	})
}

func TestTheDeliveryLimitEndsACrashLoop(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"channel close", "channel error", "connection close"} {
		b := newBroker(t)
		declare(t, b.open(), "dead")
		b.peer(t, lettersTo("dead", client.Table{"x-queue-type": "quorum", "x-delivery-limit": 3})).send("a")
		for range 4 {
			b.ready("q", 1)
			getAndRequeue(t, b, how)
		}
		b.ready("dead", 1)
		b.ready("q", 0)
	}
}

func TestASecondDeclarationIsComparedAsInRabbitMQ(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	free := map[string]client.Table{
		"classic": {"x-consumer-timeout": 60000, "x-max-age": "1h"},
		"quorum":  {"x-consumer-timeout": 60000, "x-max-age": "1h", "x-max-priority": 3, "x-queue-mode": "lazy", "x-queue-version": 2},
		"stream":  {"x-consumer-timeout": 60000, "x-message-ttl": 5, "x-max-length": 5},
	}
	compared := map[string]client.Table{
		"classic": {"x-max-priority": 3, "x-queue-mode": "lazy", "x-message-ttl": 5},
		"quorum":  {"x-delivery-limit": 3, "x-max-length": 5},
		"stream":  {"x-max-age": "1h", "x-max-length-bytes": 5},
	}
	declareAs := func(name, kind string, more client.Table) error {
		args := client.Table{"x-queue-type": kind}
		maps.Copy(args, more)
		_, err := b.open().QueueDeclare(name, true, false, false, false, args)
		return err
	}
	for kind := range free {
		for _, err := range []error{
			declareAs(kind, kind, nil), declareAs(kind, kind, free[kind]),
			declareAs("timed "+kind, kind, client.Table{"x-consumer-timeout": 60000}), declareAs("timed "+kind, kind, nil),
		} {
			if err != nil {
				t.Errorf("%s: %v", kind, err)
			}
		}
		for name, value := range compared[kind] {
			refusedWith(t, declareAs(kind, kind, client.Table{name: value}), wire.PreconditionFailed)
		}
	}
}

func TestOnlyAClassicQueueHasExclusiveConsumers(t *testing.T) {
	t.Parallel()
	for _, args := range []client.Table{
		{"x-queue-type": "quorum"}, {"x-queue-type": "quorum", "x-single-active-consumer": true}, {"x-queue-type": "stream"},
	} {
		withTimedQueue(t, args, func(q timedQueue) {
			q.check(q.Qos(1, 0, false))
			for range 2 {
				_, err := q.Consume("q", "", false, true, false, false, nil)
				q.check(err)
			}
		})
	}
}

func TestAFederationLinkGetsWhatMayTravelOn(t *testing.T) {
	t.Parallel()
	withTimedQueue(t, nil, func(q timedQueue) {
		link := client.Table{"x-max-hops": int64(2), "x-downstream-name": "old", "x-downstream-vhost": "/", "x-internal-purpose": "federation"}
		q.check(q.ExchangeDeclare("link", "x-federation-upstream", true, true, true, false, link))
		q.check(q.QueueBind("q", "any key", "link", false, nil))
		q.check(q.ExchangeBind("link", "order.*", "amq.direct", false, nil))
		send := func(body string, hops ...any) {
			headers := client.Table{}
			if hops != nil {
				headers["x-received-from"] = hops
			}
			q.check(q.Publish("amq.direct", "order.*", false, false, client.Publishing{Body: []byte(body), Headers: headers}))
		}
		hop := func(cluster, vhost string) any { return client.Table{"cluster-name": cluster, "vhost": vhost} }
		send("new")
		send("one hop", hop("third", "/"))
		send("two hops", hop("third", "/"), hop("fourth", "/"))
		send("was there", hop("old", "/"))
		send("other vhost", hop("old", "test"))
		q.takeAll("q", "new", "one hop", "other vhost")
	})
}

func TestTheClientClosesTheSocketFirstAfterCloseOk(t *testing.T) {
	t.Parallel()
	r := newBroker(t).login()
	began := time.Now()
	r.send(0, &wire.ConnectionClose{ReplyCode: 200})
	expect[wire.ConnectionCloseOk](r, 0)
	if r.ended(); time.Since(began) < lingerMax {
		t.Error("the broker has ended the stream without waiting for the client")
	}
}
