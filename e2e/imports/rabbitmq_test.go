package imports_test

import (
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// rabbitSide is a broker that speaks AMQP and serves the management API, seen in its vhost shop.
type rabbitSide struct {
	t          *testing.T
	amqp, http string
}

func (s rabbitSide) put(path, body string) {
	s.t.Helper()
	await(s.t, "PUT "+path, func() error {
		req, _ := http.NewRequestWithContext(s.t.Context(), http.MethodPut, "http://guest:guest@"+s.http+"/api/"+path, strings.NewReader(body))
		req.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(req)
		if err == nil && res.Body.Close() == nil && res.StatusCode >= 300 {
			err = fmt.Errorf("status %d", res.StatusCode)
		}
		return err
	})
}

// furnish adds the vhost shop, its user mover, and some queues that are bound to the exchange
// events.
func (s rabbitSide) furnish(queues map[string]amqp.Table) *amqp.Channel {
	s.put("vhosts/shop", "{}")
	s.put("users/mover", `{"password":"`+sourcePassword+`","tags":"administrator"}`)
	for _, vhost := range []string{"shop", "%2F"} {
		s.put("permissions/"+vhost+"/mover", `{"configure":".*","write":".*","read":".*"}`)
	}
	ch := s.channel()
	must(s.t, ch.ExchangeDeclare("events", "topic", true, false, false, false, nil))
	for name, arguments := range queues {
		client.Declare(s.t, ch, name, arguments)
		must(s.t, ch.QueueBind(name, name+".#", "events", false, nil))
	}
	return ch
}

func (s rabbitSide) channel() *amqp.Channel {
	s.t.Helper()
	return s.channelOf("mover:" + sourcePassword)
}

func (s rabbitSide) channelOf(login string) *amqp.Channel {
	s.t.Helper()
	conn, err := amqp.Dial("amqp://" + login + "@" + s.amqp + "/shop")
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	ch := client.OpenChannel(s.t, conn)
	must(s.t, ch.Confirm(false))
	must(s.t, ch.Qos(1000, 0, false))
	return ch
}

func numberedMessage(i int) amqp.Publishing {
	return amqp.Publishing{
		Body: []byte(strconv.Itoa(i)), Headers: amqp.Table{"n": int32(i), "who": "me"}, DeliveryMode: amqp.Persistent, UserId: "mover",
		ContentType: "text/plain", CorrelationId: "c", ReplyTo: "r", MessageId: "m", Type: "t", AppId: "a", Timestamp: time.Unix(1e9, 0),
	}
}

// publishNumbered publishes the messages from to to-1 for a queue, and waits for the last confirm.
func publishNumbered(ch *amqp.Channel, queue string, from, to int) (err error) {
	var last *amqp.DeferredConfirmation
	for i := from; i < to && err == nil; i++ {
		last, err = ch.PublishWithDeferredConfirm("events", queue+".new", false, false, numberedMessage(i))
	}
	if err == nil && !last.Wait() {
		err = fmt.Errorf("a message for %s was not confirmed", queue)
	}
	return err
}

// wantNumbered consumes the messages from to to-1 in order, and compares all that they have.
func (s rabbitSide) wantNumbered(queue string, from, to int, arguments amqp.Table) {
	s.t.Helper()
	ch := s.channel()
	deliveries, err := ch.Consume(queue, "", false, false, false, false, arguments)
	must(s.t, err)
	for i := from; i < to; i++ {
		d, want := client.Next(s.t, deliveries), numberedMessage(i)
		if arguments != nil {
			want.Headers["x-stream-offset"] = int64(i)
		}
		got := amqp.Publishing{
			Body: d.Body, Headers: d.Headers, DeliveryMode: d.DeliveryMode, UserId: d.UserId, ContentType: d.ContentType,
			CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, MessageId: d.MessageId, Type: d.Type, AppId: d.AppId, Timestamp: d.Timestamp,
		}
		if !reflect.DeepEqual(got, want) || d.Exchange != "events" || d.RoutingKey != queue+".new" {
			s.t.Fatalf("message %d of %s came from %q with the key %q:\n%+v, want\n%+v", i, queue, d.Exchange, d.RoutingKey, got, want)
		}
		must(s.t, d.Ack(false))
	}
	must(s.t, ch.Close())
}

func TestImportFromRabbitMQMovesQueuesAndCopiesStreams(t *testing.T) {
	t.Parallel()
	source, b := harness.Start(t, harness.Options{Alone: true}), harness.Start(t, harness.Options{})
	importFromRabbitMQ(t, rabbitSide{t, source.AMQP, source.HTTP}, b)
}

func importFromRabbitMQ(t *testing.T, there rabbitSide, b *harness.Broker) {
	here := rabbitSide{t, b.AMQP, b.HTTP}
	ch := there.furnish(map[string]amqp.Table{
		"jobs": {"x-queue-type": "classic"}, "safe": {"x-queue-type": "quorum"}, "log": {"x-queue-type": "stream"},
		"small": {"x-max-length": int32(10), "x-overflow": "reject-publish"},
	})
	_, err := ch.QueueDeclare("brief", true, true, false, false, nil)
	must(t, err)
	for queue, n := range map[string]int{"jobs": 2500, "safe": 20, "log": 30, "small": 8} {
		must(t, publishNumbered(ch, queue, 0, n))
	}

	line := "rabbitmq http://mover:" + sourcePassword + "@" + there.http
	importSays(t, b, "rabbitmq http://mover:wrong@"+there.http, 1, `refuses the user "mover"`)
	importSays(t, b, "rabbitmq http://mover:a/"+sourcePassword+"@"+there.http, 1, "must look like")
	importSays(t, b, "rabbitmq "+b.HTTP, 1, "the same broker")
	importSays(t, b, line+" -queues job", 1, "no queue that matches")
	importSays(t, b, line+" -dry-run", 0, "shop jobs 2,500 moved", "queues 5", "'brief' in vhost 'shop' stay at the source", "nothing has changed")
	importSays(t, b, line, 0, "shop jobs 2,500 0 2,500 0 2,500 queue", "shop safe 20 0 20 0 20", "30 0 30 stream, takes no other writers")
	here.wantNumbered("jobs", 0, 2500, nil)
	here.wantNumbered("safe", 0, 20, nil)
	if publishNumbered(here.channel(), "log", 0, 1) == nil {
		t.Fatal("a stream takes a message during its import")
	}

	// The follower outlasts the node, and leaves what a full queue has no room for at the source.
	follower := startImport(t, b, line+" -follow")
	must(t, publishNumbered(ch, "small", 8, 16))
	await(t, "the follower", func() error { return follower.says("at its length limit") })
	must(t, b.Kill())
	must(t, publishNumbered(ch, "jobs", 2500, 2600))
	must(t, publishNumbered(ch, "log", 30, 40))
	must(t, b.Start())
	here.wantNumbered("small", 0, 16, nil)
	here.wantNumbered("jobs", 2500, 2600, nil)
	here.wantNumbered("log", 0, 40, amqp.Table{"x-stream-offset": "first"})
	follower.cancel()
	follower.ends(t, 0, "shop jobs 0 0 100 0 0 queue")

	must(t, publishNumbered(ch, "log", 40, 41))
	importSays(t, b, line+" -finish -definitions=false", 0, "1 0 41 stream, finished")
	must(t, publishNumbered(here.channel(), "log", 41, 42))
	here.wantNumbered("log", 39, 42, amqp.Table{"x-stream-offset": int64(39)})
	there.wantNumbered("log", 0, 41, amqp.Table{"x-stream-offset": "first"})
	client.Ready(t, ch, "brief") // it still exists
}
