package e2e

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// joinShareGroup returns a member whose fetches are short, because one that waits delays its
// acknowledgements and its end.
func joinShareGroup(t *testing.T, b *harness.Broker, group, topic string) *kgo.Client {
	t.Helper()
	return client.Kafka(t, b, kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(10*time.Millisecond))
}

// acceptNext has a member of a share group accept its next record, which must have this value.
func acceptNext(t *testing.T, member *kgo.Client, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	fetches := member.PollRecords(ctx, 1)
	must(t, fetches.Err())
	r := fetches.Records()[0]
	if string(r.Value) != want {
		t.Fatalf("the share group gets %q, want %q", r.Value, want)
	}
	r.Ack(kgo.AckAccept)
	must(t, member.FlushAcks(ctx))
}

func connectPersistent(t *testing.T, b *harness.Broker, id string) *client.Paho {
	t.Helper()
	return client.ConnectPaho(t, b, &paho.Connect{ClientID: id, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}})
}

// leaveSession leaves an offline session with a subscription behind.
func leaveSession(t *testing.T, b *harness.Broker, id, filter string) {
	t.Helper()
	c := connectPersistent(t, b, id)
	_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	must(t, errors.Join(err, c.Disconnect(&paho.Disconnect{}), b.Settle()))
}

// requeueNext returns once the requeue of the queue's next message is done.
func requeueNext(t *testing.T, ch *amqp.Channel, queue string) {
	t.Helper()
	must(t, client.Get(t, ch, queue).Nack(false, true))
	client.Ready(t, ch, queue)
}

func TestATopicOfMQTTStaysOnceAnotherProtocolHasUsedIt(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	device, conn := client.DialPaho(t, b, "other"), client.DialAMQP(t, b)
	uses := map[string]func(name string){
		"produced":  func(name string) { client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: name}) },
		"fetched":   func(name string) { client.FetchAll(t, b, name) },
		"published": func(name string) { client.PublishConfirmed(t, conn, name, "b") },
		"got":       func(name string) { client.Get(t, client.OpenChannel(t, conn), name) },
		"consumed": func(name string) {
			_, err := client.OpenChannel(t, conn).Consume(name, "", true, false, false, false, nil)
			must(t, err)
		},
		"shared": func(name string) {
			member := joinShareGroup(t, b, "pager", name)
			admin.CommandSoonSays(t, b, "group show pager", name+" 0 ")
			member.Close()
		},
	}
	for name, use := range uses {
		device.Send(&paho.Publish{Topic: name + "/7", QoS: 1, Payload: []byte("a")})
		use(name)
	}
	device.Send(&paho.Publish{Topic: "unused/7", QoS: 1})
	client.Bounds(t, b, "unused") // as a monitor does
	must(t, b.Stop())

	b = harness.Start(t, harness.Options{
		Alone: true, Dir: b.Dir, Env: []string{admin.SecretEnv},
		Args: []string{"--set", "retention.time=1s", "--set", "retention.interval=100ms"},
	})
	device = client.DialPaho(t, b, "other")
	device.Send(&paho.Publish{Topic: "later/7", QoS: 1}) // it is due in a later round than all others
	for _, name := range []string{"unused", "later"} {
		await(t, "the end of an unused topic", func() error { return admin.CheckCommand(t, b, "topic show "+name, 1) })
	}
	for name := range uses {
		admin.CommandSays(t, b, "topic show "+name, 0, "implicit topic")
	}
}

func TestReadersThatCannotDeclareKeepTheExchangesOfTheirQueue(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{Alone: true, Env: []string{admin.SecretEnv}})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	share := func(group, name string) {
		member := joinShareGroup(t, b, group, name)
		admin.CommandSoonSays(t, b, "group show "+group, name+" 0 0 0 0")
		client.PublishConfirmed(t, conn, name, "x")
		acceptNext(t, member, "x")
		member.Close()
	}
	readers := map[string]func(name string){
		"workers": func(name string) { share(name, name) },
		"beside":  func(name string) { share("audit", name) },
		"fetched": func(name string) {
			client.PublishConfirmed(t, conn, name, "x")
			client.FetchAll(t, b, name)
		},
		"amqp10": func(name string) {
			_, s, err := client.DialAMQP10(t, "amqp://"+b.AMQP, nil)
			must(t, err)
			must(t, attach10(t.Context(), s, "/queues/"+name))
		},
		"keeping": func(name string) { admin.CommandSays(t, b, "topic set "+name+" ack.policy=until-read", 0) },
		"plain":   func(name string) { client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: name}) },
	}
	// All but the queue itself is transient. Its dead letters pass a second queue on their way.
	for name, read := range readers {
		client.Declare(t, ch, name, amqp.Table{"x-dead-letter-exchange": name + ".wait"})
		_, err := ch.QueueDeclare(name+".wait", false, false, false, false, amqp.Table{
			"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": name + ".dead",
		})
		must(t, err)
		_, err = ch.QueueDeclare(name+".dead", false, false, false, false, nil)
		must(t, err)
		for _, both := range []string{name, name + ".wait"} {
			must(t, ch.ExchangeDeclare(both, "fanout", false, false, false, false, nil))
			must(t, ch.QueueBind(both, "", both, false, nil))
		}
		read(name)
	}

	must(t, b.Restart())
	conn = client.DialAMQP(t, b)
	ch = client.OpenChannel(t, conn)
	delete(readers, "plain")
	for name := range readers {
		_, err := ch.QueuePurge(name, false)
		must(t, err)
		publishVia(t, conn, name, "", nil, 1, []string{"a"})
		must(t, client.Get(t, ch, name).Reject(false))
	}
	for name := range readers {
		admin.CommandSoonSays(t, b, "topic show "+name+".dead", "1 ready")
	}
	for _, name := range []string{"plain", "plain.wait"} {
		expectRefusal(t, client.OpenChannel(t, conn).ExchangeDeclarePassive(name, "fanout", false, false, false, false, nil), amqp.NotFound, name)
	}
	admin.CommandSays(t, b, "topic show plain.dead", 1)
}

func TestARequeueAtTheTailHidesNothingFromSessions(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	expect := func(c *client.Paho, bodies ...string) {
		t.Helper()
		for _, want := range bodies {
			if got := client.Arrival(t, c.Messages); string(got.Payload) != want {
				t.Fatalf("the session gets %q on %s, want %q", got.Payload, got.Topic, want)
			}
		}
	}
	for _, policy := range []string{"until-read", "retain"} {
		client.Declare(t, ch, policy, amqp.Table{"x-ack-policy": policy, "x-requeue": "tail"})
		sessions := map[string]string{policy: policy + "/#", policy + "-member": "$share/g/" + policy + "/#"}
		for id, filter := range sessions {
			leaveSession(t, b, id, filter)
		}
		client.PublishConfirmed(t, conn, policy, "a")
		for i := range 2 {
			requeueNext(t, ch, policy)
			client.Declare(t, ch, fmt.Sprint(policy, i), nil) // takes the copy to the disk
		}
		client.PublishConfirmed(t, conn, policy, "b")
		must(t, client.Get(t, ch, policy).Ack(false))
		if policy == "retain" { // a Kafka program mirrors the copy with its headers
			copied := client.FetchAll(t, b, policy)[1]
			client.CreateTopic(t, b, "mirror", 1)
			subscriber := client.DialPaho(t, b, "mirror/#")
			client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "mirror", Value: copied.Value, Headers: copied.Headers})
			expect(subscriber, "a")
		}
		for id := range sessions {
			expect(connectPersistent(t, b, id), "a", "b")
		}
	}
}
