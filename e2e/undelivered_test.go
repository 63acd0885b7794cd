package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	amqp10 "github.com/Azure/go-amqp"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

const undelivered = "__undelivered"

// awaitKept waits until __undelivered has exactly n ready messages.
func awaitKept(t *testing.T, b *harness.Broker, n int) {
	t.Helper()
	await(t, fmt.Sprint(n, " undelivered messages"), func() error {
		out, _ := polylogQueue(t, b, "peek -count 100 "+undelivered)
		if !strings.Contains("\n"+out, fmt.Sprintf("\n%d shown, no more", n)) {
			return fmt.Errorf("peek says %s", out)
		}
		return nil
	})
}

// keepOneLetter has a message die into a missing exchange.
func keepOneLetter(t *testing.T, b *harness.Broker, queue, body string) {
	t.Helper()
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, queue, amqp.Table{"x-dead-letter-exchange": "missing"})
	client.PublishConfirmed(t, conn, queue, body)
	must(t, client.Get(t, ch, queue).Reject(false))
	client.ExpectEmpty(t, ch, queue)
}

func TestAFullQueueGetsWhatItMissedFromARedrive(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "full", amqp.Table{"x-max-length": 5, "x-overflow": "reject-publish"})
	client.DeclareDelayed(t, ch, "other")
	for _, queue := range []string{"full", "other"} {
		must(t, ch.QueueBind(queue, "bound", "amq.topic", false, nil))
	}
	must(t, ch.QueueBind("full", "full", "later", false, nil))
	client.PublishConfirmed(t, conn, "full", client.Numbered("filler", 5)...)

	device := client.ConnectPaho(t, b, &paho.Connect{CleanStart: true, WillMessage: &paho.WillMessage{Topic: "full", QoS: 1, Payload: []byte("will")}})
	for qos, body := range []string{"at most once", "told", "exactly once"} {
		ack, err := device.Publish(t.Context(), &paho.Publish{Topic: "bound", QoS: byte(qos), Payload: []byte(body)})
		if isRefused := ack != nil && ack.ReasonCode == 0x97; isRefused != (body == "told") || err != nil && !isRefused {
			t.Fatalf("publishing with QoS %d: %+v, %v", qos, ack, err)
		}
	}
	must(t, device.Disconnect(&paho.Disconnect{ReasonCode: 0x04})) // with its will
	_, session, err := client.DialAMQP10(t, "amqp://guest:guest@"+b.AMQP, nil)
	must(t, err)
	sender, err := session.NewSender(t.Context(), "/queues/full", &amqp10.SenderOptions{SettlementMode: amqp10.SenderSettleModeSettled.Ptr()})
	must(t, err)
	must(t, sender.Send(t.Context(), amqp10.NewMessage([]byte("settled")), nil))
	publishVia(t, conn, "later", "full", amqp.Table{"x-delay": 1}, 1, []string{"delayed"})
	publishVia(t, conn, "later", "nobody", amqp.Table{"x-delay": 1, "x-undelivered-to": "other"}, 1, []string{"early"})
	awaitKept(t, b, 5)
	must(t, b.Kill())
	must(t, b.Start())

	newAPIClient(t, b.All()).says(http.StatusOK, "GET topics/%2F/__undelivered/dead-letters",
		`"queue":"full","reason":"full","messages":4`, `"queue":"later","reason":"no_queue","messages":1`)
	queueSays(t, b, "redrive "+undelivered, 1, "moved 0", "4 messages were not moved because their queue is full, and 1 because it is gone")
	conn = client.DialAMQP(t, b)
	ch = client.OpenChannel(t, conn)
	client.ExpectConsumed(t, conn, "full", client.Numbered("filler", 5))
	client.Declare(t, ch, "late", nil)
	must(t, ch.QueueBind("late", "nobody", "later", false, nil))
	queueSays(t, b, "redrive "+undelivered, 0, "moved 5")
	var got []string
	for range 4 {
		d := client.Get(t, ch, "full")
		if got = append(got, fmt.Sprintf("%s %s/%s", d.Body, d.Exchange, d.RoutingKey)); d.Headers["x-undelivered-reason"] != nil {
			t.Errorf("%s still has the headers %v", d.Body, d.Headers)
		}
	}
	want := []string{"delayed later/full", "exactly once amq.topic/bound", "settled /full", "will /full"}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the queue has got %q, want %q", got, want)
	}
	client.ExpectConsumed(t, conn, "late", []string{"early"})
	client.ExpectConsumed(t, conn, "other", []string{"at most once", "told", "exactly once"})
	client.ExpectEmpty(t, ch, "other")
}

func TestOnlyTheBrokerWritesToUndelivered(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	keepOneLetter(t, b, "jobs", "letter")
	awaitKept(t, b, 1)
	conn := client.DialAMQP(t, b)
	if err := client.OpenChannel(t, conn).QueueBind(undelivered, "#", "amq.topic", false, nil); err == nil {
		t.Error("the queue can be bound")
	}
	ch := client.OpenChannel(t, conn)
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	must(t, ch.Publish("", undelivered, false, false, amqp.Publishing{}))
	if err := client.Arrival(t, closed); err.Code != amqp.AccessRefused {
		t.Errorf("publishing by AMQP: %v", err)
	}
	if err := client.Kafka(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: undelivered}).FirstErr(); err == nil {
		t.Error("a Kafka producer can write to the queue")
	}
	device := client.ConnectPaho(t, b, &paho.Connect{CleanStart: true})
	_, _ = device.Publish(t.Context(), &paho.Publish{Topic: undelivered, QoS: 1}) // it is refused, or is stored elsewhere
	for _, line := range []string{"topic set __undelivered mqtt.topic=true", "topic set __undelivered -partitions 2", "move __undelivered -to-group g"} {
		admin.CommandSays(t, b, line, 1, "the broker's own")
	}
	awaitKept(t, b, 1)
	admin.CommandSays(t, b, "topic list", 0, undelivered)
	if exported := admin.CallAPI(t, b.HTTP, "GET definitions", ""); strings.Contains(exported, undelivered) {
		t.Errorf("an import of these definitions would take the name: %s", exported)
	}
}

func TestUndeliveredMessagesNeedTheTagOrALiteralACL(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Env: []string{admin.SecretEnv}})
	keepOneLetter(t, b, "secrets", "letter")
	awaitKept(t, b, 1)
	for user, c := range map[string]struct {
		tags, read string
		may        bool
	}{"worker": {"monitoring", ".*", false}, "narrow": {"administrator", "^jobs$", false}, "operator": {"administrator", ".*", true}} {
		admin.CallAPI(t, b.HTTP, "PUT users/"+user, fmt.Sprintf(`{"password":"sesame","tags":%q}`, c.tags))
		admin.CallAPI(t, b.HTTP, "PUT permissions/%2F/"+user, fmt.Sprintf(`{"configure":%[1]q,"write":%[1]q,"read":%[1]q}`, c.read))
		conn, err := amqp.Dial("amqp://" + user + ":sesame@" + b.AMQP)
		must(t, err)
		defer conn.Close()
		d, _, err := client.OpenChannel(t, conn).Get(undelivered, false)
		if (err == nil) != c.may {
			t.Errorf("%s takes a message: %v", user, err)
		}
		if c.may {
			must(t, d.Nack(false, true))
			continue
		}
		if _, err := client.OpenChannel(t, conn).QueuePurge(undelivered, false); err == nil {
			t.Errorf("%s can purge the queue", user)
		}
		if _, err := client.OpenChannel(t, conn).QueueDelete(undelivered, false, false, false); err == nil {
			t.Errorf("%s can delete the queue", user)
		}
		api := newAPIClient(t, b.All()).as(user)
		api.says(http.StatusUnauthorized, "GET topics/%2F/__undelivered/messages")
		api.says(http.StatusUnauthorized, "POST topics/%2F/__undelivered/redrive")
	}
}
