package imports_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// startWorker consumes a queue until stop is called.
func (s rabbitSide) startWorker(queue string) (jobs <-chan amqp.Delivery, stop func()) {
	ch := s.channel()
	jobs, err := ch.Consume(queue, "", true, false, false, false, nil)
	must(s.t, err)
	return jobs, func() { must(s.t, ch.Close()) }
}

// readBilling returns the error of a new Kafka consumer's first poll.
func (j joinedSides) readBilling(opts ...kgo.Opt) error {
	c := client.Kafka(j.t, j.b, append(opts, kgo.ConsumeTopics("billing"))...)
	defer c.Close()
	ctx, cancel := context.WithTimeout(j.t.Context(), longPatience)
	defer cancel()
	return c.PollFetches(ctx).Err()
}

func (j joinedSides) wantRefused(opts ...kgo.Opt) {
	j.t.Helper()
	if err := j.readBilling(opts...); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		j.t.Fatalf("a Kafka consumer of the queue got %v", err)
	}
}

// connectDevice opens or resumes a persistent MQTT session.
func (j joinedSides) connectDevice() *client.Paho {
	return client.ConnectPaho(j.t, j.b, &paho.Connect{
		ClientID: "device", Username: "shop:mover", UsernameFlag: true, Password: []byte(sourcePassword), PasswordFlag: true,
		Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(86400))},
	})
}

func wantSuback(t *testing.T, c *client.Paho, filter string, want byte) {
	t.Helper()
	ack, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	if ack == nil || ack.Reasons[0] != want {
		t.Fatalf("the subscription to %s got %v: %v", filter, ack, err)
	}
}

const granted, notAuthorized = 1, 0x87

func TestAQueueRefusesReadersUntilItsWorkersHaveMoved(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	jobs, stopWorker := j.there.startWorker("billing")
	stop := j.join("")
	j.mayMove("-queue billing -topic paid -wait 1m", 0)
	must(t, publishNumbered(j.there.channel(), "billing", 0, 1))
	client.Next(t, jobs)
	j.wantRefused()
	j.wantRefused(kgo.ConsumerGroup("audit"))
	j.wantRefused(kgo.ConsumerGroup("modern"), kgo.ServerSideBalancer())
	j.wantRefused(kgo.ShareGroup("copies"))
	device := j.connectDevice()
	for _, filter := range []string{"billing", "billing/+", "$share/g/billing"} {
		wantSuback(t, device, filter, notAuthorized)
	}
	wantSuback(t, device, "+/status", granted)
	j.wantRecords("paid", 1)
	j.awaitProblems("reader-refused", 1)

	// A refused reader has lost nothing, and a worker that has stopped may return.
	stopWorker()
	j.mayMove("-queue billing -to source -wait 1m", 0)
	j.awaitProblems("import-loss", 0)
	stop()
	j.wantRefused()
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	j.wantRefused()

	jobs = j.here.work("billing")
	j.statusShows("queue billing has moved")
	wantSuback(t, device, "billing", granted)
	must(t, publishNumbered(j.there.channel(), "billing", 1, 2))
	client.Next(t, jobs)
	device.ExpectTopic("billing")
	must(t, j.readBilling(kgo.ConsumerGroup("audit")))
	j.awaitProblems("reader-refused", 0)
	j.mayMove("-queue billing -to source", 1, "readers would miss")
}

func TestAWorkerThatRollsBackPastAReaderIsALoss(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	stop := j.join("")
	j.here.work("billing")
	j.mayMove("-queue billing -to source -wait 1m", 0)
	admin, offsets := kadm.NewClient(client.Kafka(t, j.b)), kadm.Offsets{}
	offsets.AddOffset("billing", 0, 0, -1)
	must(t, admin.CommitAllOffsets(t.Context(), "audit", offsets))
	j.mayMove("-queue billing -to source", 1, "readers would miss")
	j.mayMove("-vhost shop -exchange events -to source", 0)
	j.mayMove("-wait 1m", 0)
	j.awaitProblems("import-loss", 0)

	_, stopWorker := j.there.startWorker("billing")
	j.statusShows("readers may have MISSED messages")
	j.awaitProblems("import-loss", 1)
	j.wantRefused(kgo.ConsumerGroup("audit"))
	j.mayMove("", 1, "move the workers to Polylog")
	j.mayMove("-queue billing -to source", 1, "move the workers to Polylog")
	j.mayMove("-vhost shop -exchange events -to source", 1, "move the workers to Polylog")
	j.mayMove("-queue billing", 0) // that is the remedy

	stopWorker()
	stop()
	defer j.join("")()
	j.mayMove("-wait 1m", 0)
	j.statusShows("readers may have MISSED messages")
	j.awaitProblems("import-loss", 1)
	_, err := admin.DeleteGroup(t.Context(), "audit")
	must(t, err)
	j.mayMove("-queue billing -to source -wait 1m", 0)
}

func TestMessagesFlowToAReaderWithoutWorkers(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	device := j.connectDevice()
	wantSuback(t, device, "billing", granted)
	must(t, publishNumbered(j.there.channel(), "billing", 0, 1))
	device.ExpectTopic("billing")
	j.awaitProblems("import-loss", 0)

	client.Next(t, j.there.work("billing")) // the reader has not taken the job from a later worker
}

func TestSubscribersOfTheTopicExchangeAreNoReadersOfAQueue(t *testing.T) {
	for filter, key := range map[string]string{"#": "", "billing/#": "billing.#"} {
		t.Run(key, func(t *testing.T) {
			j := withBoundTopic(t, nil, "")
			ch := j.there.channel()
			if key != "" {
				must(t, ch.QueueBind("billing", key, "amq.topic", false, nil))
			}
			j.there.work("billing")
			defer j.join("")()
			j.mayMove("-queue billing -wait 1m", 0)
			j.wantRefused()
			device := j.connectDevice()
			wantSuback(t, device, filter, granted)
			j.mayMove("-topic mqtt.from-amqp -wait 1m", 0)
			client.NewConfirmer(t, ch).Sends("amq.topic", "billing.paid", amqp.Publishing{Body: []byte("1")}, true)
			device.ExpectTopic("billing/paid")
			j.mayMove("-queue billing -to source -wait 1m", 0)
			j.awaitProblems("import-loss", 0)
		})
	}
}

func TestFinishPrintsTheLossesThatItForgets(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	stop := j.join("")
	j.mayMove("-queue billing -wait 1m", 0)
	wantSuback(t, j.connectDevice(), "billing", granted)
	j.there.work("billing")
	j.awaitProblems("import-loss", 1)
	stop()
	must(t, errors.Join(j.source.Kill(), j.source.Start())) // this disconnects the source's clients
	j.importSays("-finish", 0, "readers may have MISSED messages")
}

func TestAWorkerThatPollsTheSourceEndangersReadersToo(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	wantSuback(t, j.connectDevice(), "billing", granted)
	worker := j.there.channel()
	awaitLong(t, "the refusal", func() error {
		client.ExpectEmpty(t, worker, "billing")
		run := startImport(t, j.b, "status")
		<-run.status
		time.Sleep(time.Second) // simulated
		return run.says("readers may have MISSED messages")
	})
	j.wantRefused()
	j.awaitProblems("import-loss", 1)
}

func TestTheRefusalEndsWhenAnIdleWorkerPollsHere(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	_, stopWorker := j.there.startWorker("billing")
	defer j.join("")()
	j.mayMove("-queue billing -wait 1m", 0)
	stopWorker()
	j.wantRefused()
	worker, device := j.here.channel(), j.connectDevice()
	awaitLong(t, "the end of the refusal", func() error {
		client.ExpectEmpty(t, worker, "billing")
		time.Sleep(time.Second) // simulated
		_, err := device.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "billing", QoS: 1}}})
		return err
	})
}

func TestKafkaWorkersShareAQueueWithWorkersAtTheSource(t *testing.T) {
	for name, consumer := range map[string]kgo.Opt{"share": kgo.ShareGroup("billing"), "moved": kgo.ConsumerGroup("workers")} {
		t.Run(name, func(t *testing.T) {
			j := withBoundTopic(t, nil, "")
			j.there.work("billing")
			j.join("")() // without an importer, the message stays at Polylog
			if name == "moved" {
				j.inShop("move billing -to-group workers", 0)
			}
			stop := j.join("")
			j.mayMove("-queue billing -wait 1m", 0)
			stop()
			j.wantRefused(kgo.ConsumerGroup("audit"))
			must(t, publishNumbered(j.here.channel(), "billing", 0, 1))
			must(t, j.readBilling(consumer))
			defer j.join("")()
			j.mayMove("-queue billing -to source -wait 1m", 0)
			j.awaitProblems("import-loss", 0)
		})
	}
}

func TestTheRefusalOfReadersEndsWithTheMigration(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	j.there.work("billing")
	stop := j.join("")
	j.mayMove("-queue billing -wait 1m", 0)
	stop()
	must(t, errors.Join(j.source.Kill(), j.source.Start())) // this disconnects the source's clients
	must(t, publishNumbered(j.here.channel(), "billing", 0, 1))
	j.wantRefused()
	j.importSays("-finish", 0)
	must(t, j.readBilling())
}

func TestAnMQTTSessionGetsWhatIsPublishedAtTheSource(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	ch := j.there.channel()
	must(t, ch.QueueBind("billing", "plant.#", "amq.topic", false, nil)) // the queue's copies must not reach the session
	device := j.connectDevice()
	wantSuback(t, device, "v1.0/#", granted)
	j.importSays("-both -dry-run", 0, "nothing has changed")
	j.inShop("topic show mqtt.from-amqp", 1)
	stop := j.join("")
	j.here.work("billing")
	wantSuback(t, device, "plant/+/temp", granted)
	wantSuback(t, device, "$things/#", granted)
	j.mayMove("-topic mqtt.from-amqp -wait 1m", 0)
	publish := func(ch *amqp.Channel, key string, n int) {
		client.NewConfirmer(t, ch).Sends("amq.topic", key, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(strconv.Itoa(n))}, true)
	}
	expect := func(topic string, n int) {
		t.Helper()
		if m := client.Arrival(t, device.Messages); m.Topic != topic || string(m.Payload) != fmt.Sprint(n) {
			t.Fatalf("%s arrived on %s, not %d on %s", m.Payload, m.Topic, n, topic)
		}
	}
	publish(ch, "plant.a.other", 0)
	publish(ch, "plant.a.temp", 1)
	expect("plant/a/temp", 1)
	publish(j.here.channel(), "plant.b.temp", 2)
	expect("plant/b/temp", 2)
	publish(ch, "$things.a", 4)
	expect("$things/a", 4)

	stop()
	publish(ch, "v1/0.alarm", 3)
	defer j.join("")()
	expect("v1.0/alarm", 3)

	j.statusShows("subscriptions with a dot may have MISSED")

	_, err := device.Unsubscribe(t.Context(), &paho.Unsubscribe{Topics: []string{"plant/+/temp", "v1.0/#", "$things/#"}})
	must(t, err)
	j.there.awaitQueues(false, "polylog.to.topic.mqtt.from-amqp")
}

func TestARelayOfAllTopicsReportsDotsAndLeavesOutSystemTopics(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	device := j.connectDevice()
	wantSuback(t, device, "$SYS/forged", granted)
	wantSuback(t, device, strings.Repeat("long", 100), granted) // no binding key can hold it
	wantSuback(t, device, "plant/#", granted)
	defer j.join("")()
	j.mayMove("-topic mqtt.from-amqp -wait 1m", 0)
	j.inShop("topic bind -argument x-selector=amount>100 mqtt.from-amqp amq.topic audit.#", 0) // it must not affect sessions
	confirmer := client.NewConfirmer(t, j.there.channel())
	confirmer.Sends("amq.topic", "$SYS.forged", amqp.Publishing{}, true)
	confirmer.Sends("amq.topic", "plant.a", amqp.Publishing{}, true)
	if m := client.Arrival(t, device.Messages); m.Topic != "plant/a" {
		t.Fatalf("a message arrived on %s", m.Topic)
	}
	time.Sleep(time.Minute)
	j.awaitProblems("import-loss", 0)
	wantSuback(t, device, "v1.0/#", granted)
	j.statusShows("subscriptions with a dot may have MISSED")
}

func TestTheKeysOfFiltersWithOnlyEmptyLevelsAreUnbound(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	device := j.connectDevice()
	wantSuback(t, device, "/", granted)
	wantSuback(t, device, "//", granted)
	stop := j.join("")
	j.mayMove("-topic mqtt.from-amqp -wait 1m", 0)
	stop()
	must(t, errors.Join(j.source.Kill(), j.source.Start())) // this disconnects the source's clients
	j.importSays("-finish", 0)
}

func TestAFilterIsUnboundWhileTheSourceRefusesAnother(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	j.there.put("topic-permissions/shop/mover", `{"exchange":"amq.topic","write":".*","read":"^plant"}`)
	device := j.connectDevice()
	wantSuback(t, device, "plant/a", granted)
	wantSuback(t, device, "office/a", granted)
	defer j.join("")()
	const relay = "polylog.to.topic.mqtt.from-amqp"
	j.there.awaitBinding(relay, "plant.a")
	wantSuback(t, device, "plant/b", granted)
	_, err := device.Unsubscribe(t.Context(), &paho.Unsubscribe{Topics: []string{"plant/a"}})
	must(t, err)
	time.Sleep(time.Minute)
	if j.there.hasBinding(relay, "plant.a") || !j.there.hasBinding(relay, "plant.b") {
		t.Error("the relay's bindings do not follow the subscriptions")
	}
	j.there.remove("topic-permissions/shop/mover/amq.topic")
	j.mayMove("-topic mqtt.from-amqp -wait 1m", 0)
}

func TestAWideKeyIsUnboundWhileClientsKeepSubscribing(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	device := j.connectDevice()
	wantSuback(t, device, "plant/#", granted)
	defer j.join("")()
	const relay = "polylog.to.topic.mqtt.from-amqp"
	j.there.awaitBinding(relay, "plant.#")
	for i := range 100 {
		wantSuback(t, device, "plant/"+strconv.Itoa(i), granted)
		if i == 0 {
			_, err := device.Unsubscribe(t.Context(), &paho.Unsubscribe{Topics: []string{"plant/#"}})
			must(t, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	if j.there.hasBinding(relay, "plant.#") || !j.there.hasBinding(relay, "plant.0") {
		t.Error("the relay's bindings do not follow the subscriptions")
	}
}
