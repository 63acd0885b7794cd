package e2e

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

func TestKafkaFrameworksFindTheirOwnHeaderInAnAnswer(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	client.CreateTopic(t, b, "answers", 1)
	caller, poll := kafkaPeer(t, b, "answers")
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for service, start := range map[string]rpcServer{"amqp": serverByAMQP, "amqp10": serverByAMQP10(true), "mqtt": serverByMQTT} {
		client.Declare(t, ch, service, nil)
		answer := start(t, b, service)
		for replyTo, correlation := range map[string]string{"kafka_replyTopic": "kafka_correlationId", "reply_to": "correlation_id"} {
			for _, id := range []string{"7f-é", "\xff\x00\x9c\x01 16 bytes \xc3("} {
				headers := []kgo.RecordHeader{{Key: replyTo, Value: []byte("answers")}, {Key: correlation, Value: []byte(id)}}
				client.Produce(t, caller, &kgo.Record{Topic: service, Value: []byte("tea"), Headers: headers})
				answer()
				if r := poll(); string(r.Value) != "re: tea" || string(lastHeader(r, correlation)) != id {
					t.Errorf("%s answers the %s %q with %q and %q", service, correlation, id, r.Value, r.Headers)
				}
			}
		}
	}

	// A record's own reply-to wins, and one header alone makes no request.
	client.Declare(t, ch, "mails", nil)
	headers := []kgo.RecordHeader{{Key: "reply_to", Value: []byte("ann")}, {Key: "correlation_id", Value: []byte("1")}, {Key: "reply-to", Value: []byte("own")}}
	for n, want := range map[int]string{1: "", 3: "own"} {
		client.Produce(t, caller, &kgo.Record{Topic: "mails", Headers: headers[:n]})
		if d := client.Get(t, ch, "mails"); d.ReplyTo != want || d.CorrelationId != "" || d.Headers["reply_to"] != "ann" {
			t.Errorf("the headers %q come as %+v", headers[:n], d)
		}
	}
}

// Spring AMQP takes what precedes the first slash of a reply-to for an exchange.
func TestAnAnswerThatIsSplitAtItsSlashFindsTheDevice(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := startWithServer(t)
	admin.CallAPI(t, b.HTTP, "PUT users/wide", `{"password":"sesame","tags":""}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/wide", `{"configure":"^$","read":"^$","write":"^amq.(default|topic)$"}`)
	admin.CallAPI(t, b.HTTP, "PUT users/narrow", `{"password":"sesame","tags":""}`)
	admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/narrow", `{"configure":"^$","read":"^$","write":"^till7$"}`)
	// send returns the code with which the broker closes the channel, or 0.
	send := func(ch *amqp.Channel, exchange, key, body string) int {
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		confirms := ch.NotifyPublish(make(chan amqp.Confirmation, 1))
		must(t, errors.Join(ch.Confirm(false), ch.Publish(exchange, key, false, false, amqp.Publishing{Body: []byte(body)})))
		if (<-confirms).Ack {
			return 0
		}
		return client.Arrival(t, closed).Code
	}
	for _, c := range [][2]string{{"till7", "v1.2/answers"}, {"", "till8/answers"}} {
		device := client.DialPaho(t, b, c[0]+"/"+c[1])
		for _, user := range []string{"narrow", "server", "wide"} {
			conn, err := amqp.Dial("amqp://" + user + ":sesame@" + b.AMQP)
			must(t, err)
			if code := send(client.OpenChannel(t, conn), c[0], c[1], user); (code != 0) != (user == "narrow") {
				t.Errorf("the answer of %s to %q gets the code %d", user, c, code)
			}
			must(t, conn.Close())
		}
		if m := client.Arrival(t, device.Messages); string(m.Payload) != "wide" || m.Topic != c[0]+"/"+c[1] {
			t.Errorf("the device gets %q at %s", m.Payload, m.Topic)
		}
	}
	client.DialPaho(t, b, "orders/#")
	conn := client.DialAMQP(t, b)
	for exchange, key := range map[string]string{"orders": "new", "till7": "v1.2"} {
		if code := send(client.OpenChannel(t, conn), exchange, key, ""); code != amqp.NotFound {
			t.Errorf("the missing exchange %s gets the code %d", exchange, code)
		}
	}
}
