package imports_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

const paidRelay = "polylog.to.topic.paid"

// withBoundTopic returns brokers whose queue billing and topic paid match the same messages.
func withBoundTopic(t *testing.T, billing amqp.Table, flags string) joinedSides {
	t.Parallel()
	sim.Only(t, 1)
	source := harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()})
	b := harness.Start(t, harness.Options{Env: []string{"POLYLOG_KAFKA_VHOSTS=shop"}})
	j := joinedSides{t, source, b, rabbitSide{t, source.AMQP, source.HTTP}, rabbitSide{t, b.AMQP, b.HTTP}}
	j.there.furnish(map[string]amqp.Table{"billing": billing})
	j.here.furnish(nil)
	j.inShop("permission set anonymous .* .* .*", 0)
	j.inShop("topic create paid "+flags, 0)
	j.inShop("topic bind paid events billing.#", 0)
	return j
}

// wantRecords waits until a topic has the first n numbered messages, each once.
func (j joinedSides) wantRecords(topic string, n int) (records []*kgo.Record) {
	j.t.Helper()
	awaitLong(j.t, "the topic "+topic, func() error {
		var got, want []string
		records = client.FetchAll(j.t, j.b, topic)
		for _, r := range records {
			got = append(got, string(r.Value))
		}
		for i := range n {
			want = append(want, strconv.Itoa(i))
		}
		slices.Sort(got)
		if slices.Sort(want); !slices.Equal(got, want) {
			time.Sleep(time.Second) // simulated
			return fmt.Errorf("it has %v, not %d messages", got, n)
		}
		return nil
	})
	return records
}

func TestBoundAndPairedTopicsGetTheSameRecordsFromBothBrokers(t *testing.T) {
	j := withBoundTopic(t, nil, "-partitions 3 record.key=header:who")
	j.importSays("-both -dry-run", 0, "grows while Polylog or the importer is down", "'paid' in vhost 'shop'")
	defer j.join("")()
	j.inShop("exchange pair events -topic-per key -match billing[.].*", 0)
	client.Produce(t, client.Kafka(t, j.b, kgo.AllowAutoTopicCreation()), client.Record("billing.new", 0, "0"))
	j.mayMove("-vhost shop -topic paid -topic billing.new -queue paid -exchange events -wait 1m", 0)
	j.mayMove("-vhost shop -exchange events -to source", 0)
	j.mayMove("-queue paid -to source", 1, "its clients cannot roll back")

	there, here := j.there.channel(), j.here.channel()
	for i, ch := range []*amqp.Channel{there, here} {
		m := numberedMessage(i + 1)
		m.Headers, m.ReplyTo = amqp.Table{"who": "me"}, "amq.gen-caller"
		must(t, ch.Publish("events", "billing.new", false, false, m))
	}
	for _, topic := range []string{"paid", "billing.new"} {
		shapes := map[string]string{}
		for _, r := range j.wantRecords(topic, 3) {
			shapes[string(r.Value)] = fmt.Sprintf("%d %q %q", r.Partition, r.Key, r.Headers)
		}
		if shapes["1"] != shapes["2"] {
			t.Errorf("%s has %s from the source, and %s from Polylog", topic, shapes["1"], shapes["2"])
		}
	}
	if there, here := client.Ready(t, there, "billing"), client.Ready(t, here, "billing"); there != 1 || here != 2 {
		t.Errorf("the queue has %d messages at the source and %d here, so some were routed again", there, here)
	}
}

func TestForwardedRecordsWithoutKeysUseAllPartitions(t *testing.T) {
	j := withBoundTopic(t, nil, "-partitions 2")
	j.inShop("topic bind paid amq.fanout", 0)
	defer j.join("")()
	j.mayMove("-topic paid -wait 1m", 0)
	const n = 40
	ch := j.there.channel()
	for i := range n {
		must(t, ch.Publish("amq.fanout", "", false, false, numberedMessage(i)))
		time.Sleep(100 * time.Millisecond) // simulated; each message gets its own request
	}
	records := j.wantRecords("paid", n)
	if !slices.ContainsFunc(records, func(r *kgo.Record) bool { return r.Partition != records[0].Partition }) {
		t.Error("all records are in one partition")
	}
}

func TestARelayIsDrainedAndRemovedWhenItsTopicNoLongerNeedsIt(t *testing.T) {
	for name, end := range map[string]func(joinedSides){
		"finished":  joinedSides.finish,
		"abandoned": func(j joinedSides) { j.importSays("-finish -there .*", 0, "is rolled back") },
		"unbound": func(j joinedSides) {
			j.inShop("topic unbind paid events billing.#", 0)
			defer j.join("")()
			j.there.awaitQueues(false, paidRelay)
		},
		"excluded": func(j joinedSides) {
			defer j.join("-except-queues paid")()
			j.there.awaitQueues(false, paidRelay)
			j.mayMove("-topic paid", 1, "-except-queues excludes it")
		},
	} {
		t.Run(name, func(t *testing.T) {
			j := withBoundTopic(t, amqp.Table{"x-queue-type": "quorum"}, "")
			j.join("")()
			var relay struct{ Type string }
			if must(t, j.there.get("queues/shop/"+paidRelay, &relay)); relay.Type != "quorum" {
				t.Errorf("the relay is a %s queue", relay.Type)
			}
			ch := j.there.channel()
			must(t, publishNumbered(ch, "billing", 0, 3))
			j.importSays("-finish -definitions=false", 1, "still at the source")
			must(t, publishNumbered(ch, "billing", 3, 5))
			must(t, client.Get(t, ch, paidRelay).Reject(true))
			end(j)
			j.there.awaitQueues(false, paidRelay)
			if records := j.wantRecords("paid", 5); len(records[3].Headers) != len(records[0].Headers) {
				t.Errorf("a redelivered message has the headers %q", records[3].Headers)
			}
		})
	}
}

func TestADeletedTopicsRelayIsRemovedWithItsBacklog(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	defer j.join("")()
	j.mayMove("-topic paid -wait 1m", 0)
	j.inShop("topic delete paid", 0)
	must(t, publishNumbered(j.there.channel(), "billing", 0, 3))
	j.there.awaitQueues(false, paidRelay)
}

func TestARelayOutlastsAnOutageAndItsRisksAreReported(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	j.there.put("policies/shop/tidy", `{"pattern":"^polylog","apply-to":"queues","definition":{"expires":5000}}`)
	j.importSays("-both -dry-run", 0, "policy 'tidy' in vhost 'shop' can DROP")
	stop := j.join("")
	j.mayMove("-topic paid -wait 1m", 0, "can DROP")
	must(t, j.b.Kill())
	must(t, publishNumbered(j.there.channel(), "billing", 0, 3))
	time.Sleep(30 * time.Second) // simulated
	must(t, j.b.Start())
	j.wantRecords("paid", 3)

	j.there.work(paidRelay)
	j.statusShows("topic paid must wait: a client at the source consumes")
	j.there.remove("queues/shop/" + paidRelay)
	j.statusShows("topic paid may move", "may have LOST messages")
	stop()
	time.Sleep(2 * time.Minute) // simulated; a recent report cannot be forgotten
	j.inShop("import forget", 0, "polylog.to.topic.*")
	j.there.remove("policies/shop/tidy")
	j.there.put("queues/shop/"+paidRelay, `{"durable":true}`)
	must(t, j.there.channel().Publish("", paidRelay, false, false, amqp.Publishing{}))
	j.importSays("-finish -definitions=false", 1, "an import with -both has declared it")
}

func TestARelayThatVanishedWhileNoImporterRanIsReported(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	stop := j.join("")
	j.mayMove("-topic paid -wait 1m", 0)
	stop()
	j.there.remove("queues/shop/" + paidRelay)
	defer j.join("")()
	j.statusShows("may have LOST messages")
}

func TestARelayThatLostABindingIsReported(t *testing.T) {
	const loss = "may have LOST messages"
	j := withBoundTopic(t, nil, "")
	rejoin := func(wantsLoss bool) {
		t.Helper()
		defer j.join("")()
		j.mayMove("-topic paid -wait 1m", 0)
		var reports any
		if must(t, j.here.get("polylog/moves", &reports)); strings.Contains(fmt.Sprint(reports), loss) != wantsLoss {
			t.Errorf("want a loss: %t, but the report is %v", wantsLoss, reports)
		}
	}
	recreate := func() {
		j.there.remove("exchanges/shop/events")
		j.there.put("exchanges/shop/events", `{"type":"topic","durable":true}`)
	}
	rejoin(false)
	for _, verb := range []string{"bind", "unbind", "bind"} {
		j.inShop("topic "+verb+" paid events mail.#", 0)
		rejoin(false)
	}
	recreate()
	rejoin(true)
	rejoin(true)
	recreate()
	j.there.remove("connections/username/mover")
	j.importSays("-finish -definitions=false", 0, "topic 'paid' "+loss)
}

func TestATopicFromKafkaGetsRabbitMQsMessagesAfterItsOwn(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	client.CreateTopic(t, j.source, "paid", 1)
	producer, fromKafka := client.Kafka(t, j.source), "import kafka "+j.source.Kafka+" -acls=false -topics paid"
	client.Produce(t, producer, client.Record("paid", 0, "0"))
	const warning = "Polylog REFUSES each publish"
	j.inShop(fromKafka+" -dry-run", 0, warning)
	j.inShop(fromKafka, 0)
	j.inShop("topic bind paid amq.fanout", 0, warning)
	defer j.join("")()
	must(t, publishNumbered(j.there.channel(), "billing", 2, 3))
	j.mayMove("-topic paid -wait 1m", 0, "when its own import is finished")
	j.mayMove("-vhost shop -exchange events", 1, "it routes to topic 'paid'")
	client.Produce(t, producer, client.Record("paid", 0, "1"))
	j.inShop(fromKafka+" -finish", 0)
	j.wantRecords("paid", 3)
	client.ExpectFetched(t, j.b, "paid", 0, []string{"0", "1", "2"})
}

func TestATopicDoesNotShareBindingsWithASourceQueueOfItsName(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	ch := j.there.furnish(map[string]amqp.Table{"paid": nil})
	j.inShop("topic bind paid events paid.#", 0)
	run := j.there.follow(j.b, "-both")
	j.mayMove("-topic paid -wait 1m", 0)
	must(t, ch.QueueUnbind("paid", "paid.#", "events", nil))
	j.mayMove("-topic paid -wait 1m", 0)
	must(t, publishNumbered(ch, "billing", 0, 1))
	must(t, publishNumbered(ch, "paid", 1, 2))
	j.wantRecords("paid", 2)
	client.ExpectEmpty(t, ch, "paid")
	run.cancel()
	run.ends(t, 1, "its name belongs to a stream, a topic")
}

func TestAnOldBindingStaysWhileTheSourceRefusesItsReplacement(t *testing.T) {
	j := withBoundTopic(t, nil, "")
	ch := j.here.asWorker()
	_, err := ch.QueueDeclare("private", false, false, true, false, nil)
	must(t, err)
	bind := func(key string) {
		j.inShop("topic bind paid amq.topic "+key, 0)
		must(t, ch.QueueBind("private", key, "amq.topic", false, nil))
	}
	unbind := func(key string) {
		j.inShop("topic unbind paid amq.topic "+key, 0)
		must(t, ch.QueueUnbind("private", key, "amq.topic", nil))
	}
	wantKeys := func(want ...string) {
		t.Helper()
		time.Sleep(time.Minute)
		for _, name := range []string{"polylog.to.topic.paid", "polylog.for.private"} {
			for _, key := range []string{"order.1", "order.*", "other"} {
				if has := j.there.hasBinding(name, key); has != slices.Contains(want, key) {
					t.Errorf("%s has the key %s: %t; want the keys %q", name, key, has, want)
				}
			}
		}
	}
	j.there.put("topic-permissions/shop/mover", `{"exchange":"amq.topic","write":".*","read":"^(order.1|other)$"}`)
	defer j.join("")()
	j.there.awaitBinding("polylog.to.topic.paid", "billing.#")
	bind("order.1")
	bind("other")
	wantKeys("order.1", "other")
	bind("order.*")
	unbind("order.1")
	unbind("other")
	wantKeys("order.1")
	j.there.remove("topic-permissions/shop/mover/amq.topic")
	wantKeys("order.*")
}

// asWorker opens a channel as a user that has no topic permissions, unlike the importer's.
func (s rabbitSide) asWorker() *amqp.Channel {
	s.put("users/worker", `{"password":"sesame","tags":""}`)
	s.put("permissions/shop/worker", `{"configure":".*","write":".*","read":".*"}`)
	return s.channelOf("worker:sesame")
}
