package amqp10

import (
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// relay sends a body on a link, with an address of its own, and expects it to be accepted.
func (b *broker) relay(l *amqp.Sender, to, body string, annotations amqp.Annotations) {
	b.t.Helper()
	m := amqp.NewMessage([]byte(body))
	m.Properties, m.Annotations = &amqp.MessageProperties{To: &to}, annotations
	if got := b.outcomeFor(l, m); got != "accepted" {
		b.t.Fatalf("the outcome for %s is %s", to, got)
	}
}

func (b *broker) lacksQueues(names ...string) {
	b.t.Helper()
	for _, name := range names {
		if b.hasQueue(name) {
			b.t.Errorf("there is a queue %s", name)
		}
	}
}

func TestANameWithSubscribersIsATopicForEveryLink(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"prices.tea", "prices.*", "prices.#", "prices.>", "*.tea", "topic://prices.tea"} {
		b := startBroker(t)
		first := b.jmsClient("a").subscribe(pattern, durably("list"))
		second := b.jmsClient("b").subscribe("prices.tea", amqp.ReceiverOptions{})
		links := []*amqp.Sender{b.sender(b.session(), ""), b.sender(b.session(), "prices.tea")}
		for _, l := range links {
			b.relay(l, "prices.tea", "3", nil)
			first.takes("3")
			second.takes("3")
		}
		b.check(first.Close(b.ctx))
		b.check(second.Close(b.ctx))
		for _, l := range links {
			b.relay(l, "prices.tea", "for nobody", nil)
		}
		b.lacksQueues("prices.tea")
		b.declare("prices.tea", nil)
		for _, l := range links {
			b.relay(l, "prices.tea", "for the queue", nil)
		}
		b.ready("prices.tea", 2)
	}
}

func TestASubscriberWithASelectorMakesANameATopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.jmsClient("a").subscribe("prices.*", filtered(durably("list"), amqp.NewSelectorFilter("word = 'x'")))
	b.relay(b.sender(b.session(), ""), "prices.tea", "3", nil)
	b.lacksQueues("prices.tea")
}

func TestEveryWayToNameATopicDeclaresNoQueue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		to, topic   string
		annotations amqp.Annotations
		link        []string
	}{
		{to: "topic://a", topic: "a"},
		{to: "topic://a", topic: "a", annotations: amqp.Annotations{"x-opt-jms-dest": int8(jmsTopic)}},
		{to: "multicast://a", topic: "a"},
		{to: "jms.topic.a", topic: "jms.topic.a"},
		{to: "VirtualTopic.a", topic: "VirtualTopic.a"},
		{to: "a", topic: "a", annotations: amqp.Annotations{"x-opt-routing-type": int8(multicast)}},
		{to: "a", topic: "a", annotations: amqp.Annotations{"x-opt-to-type": "topic"}},
		{to: "a", topic: "a", link: []string{"topic"}},
	} {
		b := startBroker(t)
		l, err := b.session().NewSender(b.ctx, "", &amqp.SenderOptions{TargetCapabilities: c.link})
		b.check(err)
		b.relay(l, c.to, "early", c.annotations)
		s := b.jmsClient("a").subscribe(c.topic, fleetingly("s"))
		b.relay(l, c.to, "later", c.annotations)
		s.takes("later")
		b.lacksQueues(c.to, c.topic)
	}
}

func TestEveryWayToSubscribeGetsTheTopicsMessages(t *testing.T) {
	t.Parallel()
	for source, capabilities := range map[string]string{
		"topic://VirtualTopic.a": "", "multicast://VirtualTopic.>": "", "*.a": "", "VirtualTopic.a": "",
		"VirtualTopic.a::one": "", "VirtualTopic.a::three": "queue",
		"Consumer.A.VirtualTopic.a": "queue", "queue://Consumer.A.VirtualTopic.>": "",
	} {
		c := startBroker(t).jmsClient("a")
		s := c.subscribe(source, amqp.ReceiverOptions{SourceCapabilities: strings.Fields(capabilities)})
		c.publish("VirtualTopic.a", source)
		s.takes(source)
	}
}

func TestJMSTakesTheMessagesOfAQueueThatItNamesAsATopic(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	r := b.rawSession(100)
	r.attach(0, "", func(a *wire.Attach) {
		a.Source.Address, a.Source.Capabilities, a.Source.DistributionMode = "queue://prices::list", []string{"topic"}, distributionCopy
	})
	b.jmsClient("a").publish("prices", "3")
	r.flow(0, 0, 1)
	r.expectBodies("3")
	b.ready("prices::list", 0)
}

func TestEveryWayToNameAQueueLeavesTheTopicAlone(t *testing.T) {
	t.Parallel()
	for to, annotations := range map[string]amqp.Annotations{
		"queue://a": nil, "anycast://a": nil, "a::a": nil, "/queue/a": nil, "a": {"x-opt-jms-dest": int8(0)},
	} {
		b := startBroker(t)
		b.declare("subscriber", nil)
		b.bind(topicExchange, "a", "subscriber")
		l := b.sender(b.session(), "")
		b.relay(l, to, "1", annotations)
		b.relay(l, "a", "2", nil)
		b.relay(l, "a::subscriber", "3", nil)
		if q, s, warnings := b.count("a"), b.count("subscriber"), b.topicWarnings.Load(); q != 2 || s != 1 || warnings != 1 {
			t.Errorf("%s: the queue has %d messages and the subscriber %d, after %d warnings", to, q, s, warnings)
		}
	}
}

func TestNamesInUseKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	c, l := b.jmsClient("a"), b.sender(b.session(), "")
	for _, name := range []string{"topic://a", "queue://a", "a::a", "a::b", "VirtualTopic.a", "a.*", "topic://a,b"} {
		b.declare(name, nil)
		s := c.subscribe(name, amqp.ReceiverOptions{})
		c.publish("a", "for the topic")
		b.relay(l, name, name, nil)
		s.takes(name)
	}
	b.declare("subscriber", nil)
	b.bind(topicExchange, "topic://old", "subscriber")
	c.publish("topic://old", "1")
	b.ready("subscriber", 1)
}

func TestABindingTakesNoJobFromAWorker(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("audit", nil)
	b.bind(topicExchange, "orders", "audit")
	isRefused := func() {
		t.Helper()
		if _, err := b.session().NewReceiver(b.ctx, "orders", nil); err == nil || !strings.Contains(err.Error(), "topic://, or with queue://") {
			t.Errorf("a receiver of the plain name: %v", err)
		}
	}
	isRefused()
	for i, address := range []string{"orders", ""} {
		b.relay(b.sender(b.session(), address), "orders", "job", nil)
		b.ready("orders", int64(i+1))
		b.ready("audit", int64(i+1))
	}
	isRefused()
	for _, address := range []string{"queue://orders", "orders"} { // the first one settles the question
		_, err := b.session().NewReceiver(b.ctx, address, nil)
		b.check(err)
	}
}

func TestABindingGetsAPlainNameOnlyIfItCannotMeanAQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("audit", nil)
	b.bind(topicExchange, "orders", "audit")
	b.bind(topicExchange, "amq.events", "audit")
	b.permit("producer", "", ".*", "")
	b.permit("publisher", "", `^amq\.topic$`, "")
	b.permit("stranger", "", "", "")

	_, err := b.begin(b.dialAs("producer")).NewSender(b.ctx, "orders", nil)
	b.refused(err, wire.UnauthorizedAccess)
	_, err = b.begin(b.dialAs("stranger")).NewReceiver(b.ctx, "orders", nil)
	b.refused(err, wire.UnauthorizedAccess)
	b.relay(b.sender(b.begin(b.dialAs("publisher")), "orders"), "orders", "event", nil)
	b.relay(b.sender(b.session(), "amq.events"), "amq.events", "event", nil)
	b.ready("audit", 2)
	b.lacksQueues("orders")
}

func TestAWatcherOfManyTopicsTakesNoNameFromAQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.jmsClient("a").subscribe("#", durably("all"))
	b.declare("audit", nil)
	b.bind(topicExchange, "orders.#", "audit")
	for _, name := range []string{"jobs", "orders.new"} {
		b.relay(b.sender(b.session(), ""), name, "1", nil)
		b.ready(name, 1)
	}
	b.ready("audit", 1)
}

func TestSubscribersThatComeAfterTheFirstMessageGetTheLaterOnes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	l := b.sender(b.session(), "")
	b.relay(l, "prices", "1", nil)
	s := b.jmsClient("a").subscribe("prices", durably("list"))
	b.permit("ann", "", "^amq.default$", "")
	b.relay(b.sender(b.begin(b.dialAs("ann")), ""), "prices", "without the right to the topic", nil)
	b.relay(l, "prices", "2", nil)
	if after := b.afterPowerCut(); after.count("prices") != 3 || after.count("jms.client.a.list") != 1 {
		t.Error("the accepted message is not on disk for both")
	}
	_, err := b.queues.Delete(b.ctx, "/", "prices", "", false, false)
	b.check(err)
	b.relay(l, "prices", "3", nil)
	s.takes("2", "3")
	if b.lacksQueues("prices"); b.topicWarnings.Load() != 1 {
		t.Errorf("there are %d warnings", b.topicWarnings.Load())
	}
}

// useName puts a name into the log in a way that does not ask for a queue.
func (b *broker) useName(name, by string) {
	b.t.Helper()
	if by == "a sender" {
		b.sender(b.session(), name)
		return
	}
	implicit := map[string]topic.Implicit{"Kafka": topic.ImplicitKafka, "MQTT": topic.ImplicitMQTT}[by]
	_, err := b.topics.Create(b.ctx, topic.Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: implicit})
	b.check(err)
}

var usersOfNames = []string{"Kafka", "MQTT", "an operator", "a sender"}

func TestSubscribersMakeATopicWhoeverHasUsedTheNameBefore(t *testing.T) {
	t.Parallel()
	for _, by := range usersOfNames {
		b := startBroker(t)
		b.useName("prices", by)
		c := b.jmsClient("a")
		all := []subscriber{
			c.subscribe("prices", durably("list")), c.subscribe("prices", amqp.ReceiverOptions{}), c.subscribe("prices", amqp.ReceiverOptions{}),
		}
		b.permit("ann", "", "^amq.topic$", "")
		b.permit("bob", "", "^amq.default$", "")
		b.relay(b.sender(b.begin(b.dialAs("bob")), ""), "prices", "only for the log", nil)
		for _, address := range []string{"", "prices"} {
			b.relay(b.sender(b.session(), address), "prices", "for all", nil)
			b.relay(b.sender(b.begin(b.dialAs("ann")), address), "prices", "only for subscribers", nil)
			for _, s := range all {
				s.takes("for all", "only for subscribers")
			}
		}
		if n := b.count("prices"); n != 3 {
			t.Errorf("after %s has used the name, the log has %d messages", by, n)
		}
	}
}

func TestALinkKeepsItsSubscribersWhenAnotherProtocolUsesTheName(t *testing.T) {
	t.Parallel()
	for name, source := range map[string]string{"prices": "topic://prices", "VirtualTopic.a": "Consumer.A.VirtualTopic.a"} {
		b := startBroker(t)
		s, l := b.jmsClient("a").subscribe(source, amqp.ReceiverOptions{}), b.sender(b.session(), name)
		b.relay(l, name, "before", nil)
		b.useName(name, "Kafka")
		b.relay(l, name, "after", nil)
		b.bind(topicExchange, name, name)
		b.relay(l, name, "bound", nil)
		s.takes("before", "after", "bound")
		b.ready(name, 2)
	}
}

func TestAWorkerMakesAQueueWhoeverHasUsedTheNameBefore(t *testing.T) {
	t.Parallel()
	for _, by := range usersOfNames {
		b := startBroker(t)
		b.useName("jobs", by)
		c := b.jmsClient("a")
		b.check(c.subscribe("jobs", amqp.ReceiverOptions{SourceCapabilities: []string{"queue"}}).Close(b.ctx))
		b.declare("tap", nil)
		b.bind(topicExchange, "jobs", "tap")
		b.relay(b.sender(b.session(), ""), "jobs", "job", nil)
		c.subscribe("jobs", amqp.ReceiverOptions{}).takes("job")
		if n, warnings := b.count("tap"), b.topicWarnings.Load(); n != 0 || warnings != 1 {
			t.Errorf("after %s has used the name, a subscriber has %d jobs, with %d warnings", by, n, warnings)
		}
	}
}

func TestReadersOfAKafkaTopicLeaveItsNameToTheSubscribers(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.useName("prices", "Kafka")
	c, l := b.jmsClient("a"), b.sender(b.session(), "")
	s := c.subscribe("prices", durably("list"))
	b.relay(l, "prices", "1", nil)
	reader := c.subscribe("prices", filtered(amqp.ReceiverOptions{}, amqp.NewLinkFilter(filterOffset, 0, "first")))
	b.relay(l, "prices", "2", nil)
	reader.takes("1", "2")
	s.takes("1", "2")
}

func TestATopicThatIsBoundByItsOwnNameIsNoSubscriber(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.useName("prices", "Kafka")
	b.bind(topicExchange, "prices", "prices")
	b.relay(b.sender(b.session(), ""), "prices", "1", nil)
	b.jmsClient("a").subscribe("prices", amqp.ReceiverOptions{}).takes("1")
}

func TestATransactionReachesTheQueueAndTheSubscribers(t *testing.T) {
	t.Parallel()
	const relay = 3
	w := startWorker(t, nil)
	w.relay(w.sender(w.session(), ""), "prices", "1", nil)
	w.bind(topicExchange, "prices", "out")
	w.attachSender(relay, &wire.Target{})
	for _, fails := range []bool{true, false} {
		id := w.declareTxn()
		w.transfer(wire.Transfer{Handle: relay, State: wire.State{TxnID: id}}, w.sentTo("prices", nil))
		w.discharge(id, fails)
	}
	if q, s := w.count("prices"), w.count("out"); q != 2 || s != 1 {
		t.Errorf("the queue has %d messages and the subscriber %d", q, s)
	}
}

func TestRefusedFormsDeclareNoQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, name := range []string{"topic://", "topic://a,topic://b", "a,topic://b", "queue://a?consumer.exclusive=true"} {
		b.jmsClient("a").isRefused(name, amqp.ReceiverOptions{}, wire.NotImplemented)
		b.lacksQueues(name)
	}
}

func TestOrdinaryNamesMayHaveTwoColons(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	c := b.jmsClient("a")
	first, second := c.subscribe("app::news", fleetingly("1")), c.subscribe("app::news", fleetingly("2"))
	c.publish("app::news", "for both")
	first.takes("for both")
	second.takes("for both")

	b.permit("bob", "^app", "^app", "^app")
	worker := b.jmsClientAs("bob", "sesame", "b").subscribe("app::jobs", amqp.ReceiverOptions{})
	c.publish("app", "not for bob")
	b.relay(b.sender(b.session(), ""), "app::jobs", "job", nil)
	worker.takes("job")
}

func TestAReceiverThatWaitsInAQueueForATopicIsWarnedOf(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	c := b.jmsClient("a")
	c.subscribe("prices", amqp.ReceiverOptions{})
	c.publish("prices", "3")
	if n := b.topicWarnings.Load(); n != 1 {
		t.Errorf("there are %d warnings", n)
	}
}

func TestLaggingNodeKnowsTheLatestTopicsAndQueues(t *testing.T) {
	t.Parallel()
	order := logtest.New()
	current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
	behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: &lagging{Order: order, proposed: make(chan struct{}, 1)}})
	l := behind.sender(behind.session(), "")
	subscriber := current.jmsClient("a").subscribe("prices", durably("list"))
	current.declare("subscriber", nil)
	current.bind(topicExchange, "prices", "subscriber")
	behind.relay(l, "prices", "1", nil)
	subscriber.takes("1")
	current.declare("topic://q", nil)
	behind.relay(l, "topic://q", "1", nil)
	current.ready("subscriber", 1)
	current.ready("topic://q", 1)
	current.lacksQueues("prices")

	current.useName("prices", "Kafka")
	behind.check(behind.router.CatchUp(behind.ctx))
	current.bind(topicExchange, "unrelated", "subscriber") // so the next message is routed again
	behind.relay(l, "prices", "2", nil)
	current.ready("subscriber", 2)
	current.ready("prices", 1)
}

func TestLaggingNodeKnowsTheFirstSubscriberOfANameInUse(t *testing.T) {
	t.Parallel()
	for _, by := range usersOfNames {
		for _, address := range []string{"", "prices"} {
			order := logtest.New()
			current := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: order})
			behind := startOn(t, logstore.Options{FS: vfs.NewMem(), Sequencer: &lagging{Order: order, proposed: make(chan struct{}, 1)}})
			current.useName("prices", by)
			l := behind.sender(behind.session(), address)
			behind.relay(l, "prices", "1", nil)
			current.declare("subscriber", nil)
			current.bind(topicExchange, "prices", "subscriber")
			behind.relay(l, "prices", "2", nil)
			if q, s := behind.count("prices"), behind.count("subscriber"); q != 2 || s != 1 {
				t.Errorf("after %s, by the link to %q, the log has %d messages and the subscriber %d", by, address, q, s)
			}
		}
	}
}

func TestATransactionReachesTheFirstSubscriberThatItsCommitKnows(t *testing.T) {
	t.Parallel()
	const relay = 3
	w := startWorker(t, nil)
	w.attachSender(relay, &wire.Target{})
	id := w.declareTxn()
	w.transfer(wire.Transfer{Handle: relay, State: wire.State{TxnID: id}}, w.sentTo("prices", nil))
	expect[*wire.Disposition](w.peer)
	w.bind(topicExchange, "prices", "out")
	w.discharge(id, false)
	if q, s := w.count("prices"), w.count("out"); q != 1 || s != 1 {
		t.Errorf("the queue has %d messages and the subscriber %d", q, s)
	}
}
