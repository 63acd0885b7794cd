package amqp

import (
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

func declareStream(t *testing.T, b *broker, bodies ...string) peer {
	t.Helper()
	ch := peer{b.open(), t}
	_, err := ch.QueueDeclare("s", true, false, false, false, client.Table{"x-queue-type": "stream"})
	ch.check(err)
	put(t, ch.Channel, "s", bodies...)
	b.ready("s", int64(len(bodies)))
	return ch
}

func readStream(t *testing.T, ch peer, prefetch int, args client.Table) <-chan client.Delivery {
	t.Helper()
	ch.check(ch.Qos(prefetch, 0, false))
	ds, err := ch.Consume("s", "", false, false, false, false, args)
	ch.check(err)
	return ds
}

var fromFirst = client.Table{"x-stream-offset": "first"}

func TestEachStreamConsumerStartsWhereItAsks(t *testing.T) {
	ch := declareStream(t, newBroker(t), "0", "1", "2")
	starts := map[any]int64{
		"first": 0, "last": 2, "next": 3, nil: 3, int8(1): 1, int64(2): 2, -1: 0, 99: 3, "1h": 0, "7D": 0,
		time.Now().Add(-time.Hour): 0, time.Now().Add(time.Hour): 3,
	}
	consumers := map[any]<-chan client.Delivery{}
	for start := range starts {
		consumers[start] = readStream(t, ch, 10, client.Table{"x-stream-offset": start})
	}
	ch.check(ch.Publish("", "s", false, false, client.Publishing{
		Body: []byte("3"), Expiration: "0", Headers: client.Table{"x-stream-offset": "of another stream"},
	}))
	for start, from := range starts {
		for want := from; want <= 3; want++ {
			d := next(t, consumers[start])
			if string(d.Body) != fmt.Sprint(want) || d.Headers["x-stream-offset"] != want || len(d.Headers) != 1 || d.Redelivered {
				t.Fatalf("from %v: got %q with %v, want offset %d", start, d.Body, d.Headers, want)
			}
		}
	}
	if q, err := ch.QueueDeclarePassive("s", true, false, false, false, nil); err != nil || q.Messages != 4 || q.Consumers != len(starts) {
		t.Errorf("got %+v, %v", q, err)
	}
}

func TestSettlingAStreamDeliveryOnlyGivesCredit(t *testing.T) {
	b := newBroker(t)
	ch := declareStream(t, b, "0", "1", "2", "3", "4", "5", "6")
	ds := readStream(t, ch, 1, fromFirst)
	for i, settle := range []func(client.Delivery) error{
		func(d client.Delivery) error { nothing(t, ds); return d.Ack(false) },
		func(d client.Delivery) error { return d.Nack(true, true) },
		func(d client.Delivery) error { return d.Reject(false) },
		func(d client.Delivery) error { return d.Reject(true) },
		func(d client.Delivery) error { ch.check(ch.Tx()); ch.check(d.Ack(false)); return ch.TxCommit() },
		func(client.Delivery) error { return ch.Close() },
	} {
		d := next(t, ds)
		if string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("got %q, want %d", d.Body, i)
		}
		ch.check(settle(d))
	}
	if q, err := b.open().QueueDeclarePassive("s", true, false, false, false, nil); err != nil || q.Messages != 7 || q.Consumers != 0 {
		t.Errorf("got %+v, %v", q, err)
	}
}

func TestStreamFilterChoosesMessages(t *testing.T) {
	ch := declareStream(t, newBroker(t), "-")
	for _, value := range []string{"a", "b", "c", "a"} {
		ch.check(ch.Publish("", "s", false, false, client.Publishing{Body: []byte(value), Headers: client.Table{"x-stream-filter-value": value}}))
	}
	for want, args := range map[string]client.Table{
		"aa":  {"x-stream-filter": "a"},
		"aca": {"x-stream-filter": []any{"c", "a"}},
		"-b":  {"x-stream-filter": "b", "x-stream-match-unfiltered": true},
	} {
		args["x-stream-offset"] = 0
		ds, got := readStream(t, ch, 10, args), ""
		for range want {
			got += string(next(t, ds).Body)
		}
		if got != want {
			t.Errorf("%v: got %s, want %s", args, got, want)
		}
	}
}

func TestStreamsRefuseWhatTheyDoNotHave(t *testing.T) {
	b := newBroker(t)
	declare(t, declareStream(t, b).Channel, "classic")
	naming := func(err error, code wire.Code, name string) {
		t.Helper()
		if refusedWith(t, err, code); !strings.Contains(err.Error(), name) {
			t.Errorf("%v does not name %s", err, name)
		}
	}
	for name, values := range map[string][]any{
		"x-max-age": {"", "7", "0s", "-1h", "1w", "999999999999Y", 7}, "x-max-length-bytes": {-1, "1"},
		"x-message-ttl": {1}, "x-max-length": {1}, "x-dead-letter-exchange": {"x"}, "x-max-priority": {1},
	} {
		for _, v := range values {
			_, err := b.open().QueueDeclare("new", true, false, false, false, client.Table{"x-queue-type": "stream", name: v})
			naming(err, wire.PreconditionFailed, name)
		}
	}
	for i, name := range []string{"durable", "auto_delete", "exclusive"} {
		_, err := b.open().QueueDeclare("new", i != 0, i == 1, i == 2, false, client.Table{"x-queue-type": "stream"})
		naming(err, wire.PreconditionFailed, name)
	}
	_, err := b.open().QueueDeclare("new", true, false, false, false, client.Table{"x-max-age": "1h"})
	naming(err, wire.PreconditionFailed, "x-max-age")
	_, err = b.open().QueueDeclare("classic", true, false, false, false, client.Table{"x-queue-type": "stream"})
	naming(err, wire.PreconditionFailed, "inequivalent")

	consume := func(queue string, prefetch int, noAck bool, args client.Table) error {
		ch := peer{b.open(), t}
		ch.check(ch.Qos(prefetch, 0, false))
		_, err := ch.Consume(queue, "", noAck, false, false, false, args)
		return err
	}
	for name, values := range map[string][]any{
		"x-stream-offset": {"soon", "5", 1.5, client.Table{"1": 0}}, "x-stream-filter": {1, []any{1}}, "x-stream-match-unfiltered": {1},
	} {
		for _, v := range values {
			naming(consume("s", 1, false, client.Table{name: v}), wire.PreconditionFailed, name)
		}
	}
	naming(consume("classic", 1, false, fromFirst), wire.PreconditionFailed, "x-stream-offset")
	naming(consume("s", 0, false, nil), wire.PreconditionFailed, "prefetch")
	naming(consume("s", 1, true, nil), wire.NotImplemented, "automatic acknowledgement")
	_, _, err = b.open().Get("s", false)
	naming(err, wire.NotImplemented, "basic.get")
	_, err = b.open().QueuePurge("s", false)
	naming(err, wire.NotImplemented, "queue.purge")
}
