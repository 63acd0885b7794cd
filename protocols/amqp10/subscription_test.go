package amqp10

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// jmsClient is a connection that asks for subscriptions as Qpid JMS does. go-amqp can only close a
// link, so a subscriber that keeps its subscription leaves with its session.
type jmsClient struct {
	*broker
	conn *amqp.Conn
}

func (b *broker) jmsClient(id string) jmsClient { return b.jmsClientAs("guest", "guest", id) }

func (b *broker) jmsClientAs(user, password, id string) jmsClient {
	b.t.Helper()
	c, err := b.tryDial(&amqp.ConnOptions{ContainerID: id, SASLType: amqp.SASLTypePlain(user, password)})
	b.check(err)
	return jmsClient{b, c}
}

type subscriber struct {
	*amqp.Receiver
	jmsClient
	session *amqp.Session
}

func durably(name string, capabilities ...string) amqp.ReceiverOptions {
	o := fleetingly(name, capabilities...)
	o.SourceDurability, o.SourceExpiryPolicy = amqp.DurabilityUnsettledState, amqp.ExpiryPolicyNever
	return o
}

func fleetingly(name string, capabilities ...string) amqp.ReceiverOptions {
	return amqp.ReceiverOptions{Name: name, Credit: 1, SourceCapabilities: append(capabilities, "topic")}
}

func filtered(o amqp.ReceiverOptions, filters ...amqp.LinkFilter) amqp.ReceiverOptions {
	o.Filters = filters
	return o
}

func (c jmsClient) trySubscribe(topic string, o amqp.ReceiverOptions) (s subscriber, err error) {
	s = subscriber{jmsClient: c, session: c.begin(c.conn)}
	s.Receiver, err = s.session.NewReceiver(c.ctx, topic, &o)
	return s, err
}

func (c jmsClient) subscribe(topic string, o amqp.ReceiverOptions) subscriber {
	c.t.Helper()
	s, err := c.trySubscribe(topic, o)
	c.check(err)
	return s
}

func (c jmsClient) isRefused(topic string, o amqp.ReceiverOptions, condition string) {
	c.t.Helper()
	_, err := c.trySubscribe(topic, o)
	c.refused(err, condition)
}

// publish sends messages whose property "word" repeats their body.
func (c jmsClient) publish(topic string, bodies ...string) {
	c.t.Helper()
	l, err := c.begin(c.conn).NewSender(c.ctx, topic, &amqp.SenderOptions{TargetCapabilities: []string{"topic"}})
	c.check(err)
	for _, body := range bodies {
		m := amqp.NewMessage([]byte(body))
		m.ApplicationProperties = map[string]any{"word": body}
		c.check(l.Send(c.ctx, m, nil))
	}
}

func (s subscriber) takes(bodies ...string) subscriber {
	s.t.Helper()
	for _, body := range bodies {
		s.check(s.AcceptMessage(s.ctx, s.expectBody(s.Receiver, body)))
	}
	return s
}

func (s subscriber) leave() { s.check(s.session.Close(s.ctx)) }

func (b *broker) hasQueue(name string) bool {
	_, err := b.topics.Find("/", name)
	return err == nil
}

func TestDurableSubscriptionCollectsWhileItsSubscriberIsAway(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	shop := b.jmsClient("shop")
	s := shop.subscribe("prices", durably("list"))
	shop.publish("prices", "a")
	s.takes("a").leave()
	shop.publish("prices", "b", "c")
	shop.publish("news", "other")
	b.jmsClient("bank").subscribe("prices", durably("list")).leave()

	b = b.afterPowerCut()
	b.ready("jms.client.shop.list", 2)
	b.ready("jms.client.bank.list", 0)
	s = b.jmsClient("shop").subscribe("prices", durably("list")).takes("b", "c")
	if b.check(s.Close(b.ctx)); b.hasQueue("jms.client.shop.list") {
		t.Error("closing the link has not ended the subscription")
	}
}

func TestUnsharedSubscriptionHasOneSubscriber(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.queues.AttachDefaultType(func(string) string { return "quorum" })
	first, second := b.jmsClient("shop").subscribe("prices", durably("list")), b.jmsClient("shop")
	second.isRefused("prices", durably("list"), wire.ResourceLocked)
	second.isRefused("news", durably("list"), wire.ResourceLocked)
	second.publish("prices", "a", "b")
	first.takes("a").leave()
	second.isRefused("prices", durably("list", "shared"), wire.PreconditionFailed)
	second.subscribe("prices", durably("list")).takes("b")
}

func TestSharedSubscribersDivideTheMessages(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	ann, bob := b.jmsClient("ann"), b.jmsClient("bob")
	for queue, options := range map[string]func(string, ...string) amqp.ReceiverOptions{
		"jms.global.work": durably, "jms.global-volatile.work": fleetingly,
	} {
		first := ann.subscribe("jobs", options("work|global", "shared", "global"))
		ann.publish("jobs", "a")
		b.expectBody(first.Receiver, "a") // it stays unsettled, and the link has no more credit
		second := bob.subscribe("jobs", options("work|global2", "shared", "global"))
		bob.isRefused("news", options("work|global3", "shared", "global"), wire.ResourceLocked)
		ann.publish("jobs", "b")
		second.takes("b")
		first.leave()
		second.takes("a").leave()
		if kept := b.hasQueue(queue); kept == strings.Contains(queue, "volatile") {
			t.Errorf("queue %s outlives its subscribers: %v", queue, kept)
		}
	}
}

func TestVolatileSubscriptionEndsWithACrash(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.jmsClient("shop").subscribe("jobs", fleetingly("work|volatile1", "shared"))
	const queue = "jms.client-volatile.shop.work"
	b.ready(queue, 0)
	if b.afterPowerCut().hasQueue(queue) {
		t.Error("the subscription goes on without consumers")
	}
}

func TestSubscribersThatComeAndGoAreNeverRefused(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	var all sync.WaitGroup
	for i := range 4 {
		session := b.begin(b.jmsClient(fmt.Sprint(i)).conn)
		all.Go(func() {
			// The links are numbered as Qpid JMS does it. go-amqp may still hold a link's name when
			// Close returns, and would then refuse the name itself.
			for n := range 25 {
				name := fmt.Sprint("work|global-volatile", n+1)
				r, err := session.NewReceiver(b.ctx, "jobs", new(fleetingly(name, "shared", "global")))
				if err == nil {
					err = r.Close(b.ctx)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestAnotherDefinitionBeginsTheSubscriptionAgain(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	shop, other := b.jmsClient("shop"), b.jmsClient("other")
	selector := amqp.NewSelectorFilter("word <> 'skipped'")
	shop.subscribe("news", durably("list")).leave()
	other.publish("news", "old")
	for _, o := range []amqp.ReceiverOptions{durably("list"), filtered(durably("list"), selector), filtered(durably("list"), selector, noLocal)} {
		shop.subscribe("prices", o).leave()
		b.ready("jms.client.shop.list", 0)
		other.publish("news", "of the former topic")
		other.publish("prices", "new", "left")
		shop.subscribe("prices", o).takes("new").leave()
	}
	shop.isRefused("prices", filtered(durably("list"), amqp.NewSelectorFilter("word =")), wire.InvalidField)
	shop.isRefused("/exchanges/missing/key", durably("list"), wire.NotFound)
	b.ready("jms.client.shop.list", 1)
}

var noLocal = amqp.NewLinkFilter("no-local", codeNoLocal, "NoLocalFilter{}")

func TestSubscriptionsLeaveOutWhatTheirFiltersRefuse(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	shop, twin, other := b.jmsClient("shop"), b.jmsClient("shop"), b.jmsClient("other")
	durable := shop.subscribe("prices", filtered(durably("list"), noLocal))
	plain := shop.subscribe("prices", filtered(fleetingly("plain"), noLocal))
	chosen := shop.subscribe("prices", filtered(fleetingly("chosen"), amqp.NewSelectorFilter("word LIKE 'o%'")))
	both := shop.subscribe("prices", filtered(fleetingly("both"), noLocal, amqp.NewSelectorFilter("word LIKE 'o%'")))
	shop.publish("prices", "own")
	twin.publish("prices", "twin")
	other.publish("prices", "other")
	durable.takes("other")
	plain.takes("twin", "other")
	chosen.takes("own", "other")
	both.takes("other")
	shop.isRefused("prices", filtered(durably("all", "shared"), noLocal), wire.NotImplemented)
	shop.isRefused("/queues/jms.client.shop.list", filtered(fleetingly("queue"), noLocal), wire.NotImplemented)
}

func TestUnsubscribingFindsTheSubscriptionByItsName(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	p, client := b.peer(), b.jmsClient("peer")
	unsubscribe := func(name string, desired ...string) *wire.Error {
		p.send(&wire.Attach{Name: name, Role: wire.Receiver, Desired: desired})
		found := expect[*wire.Attach](p).Source != nil
		p.send(&wire.Detach{Closed: true})
		d := expect[*wire.Detach](p)
		if !found && d.Error == nil {
			t.Fatal("a link is refused without an error")
		}
		return d.Error
	}
	p.reported(unsubscribe("list"), wire.NotFound)
	own := client.subscribe("a/b%.*", filtered(durably("list"), amqp.NewSelectorFilter("word = 'a'"), noLocal))
	global := client.subscribe("prices", durably("list|global", "shared", "global"))
	p.reported(unsubscribe("list"), wire.ResourceLocked)
	p.reported(unsubscribe("list|global", "shared", "global"), wire.ResourceLocked)
	own.leave()
	global.leave()

	p.send(&wire.Attach{Name: "list", Role: wire.Receiver})
	expect[*wire.Attach](p)
	p.send(&wire.Detach{})
	expect[*wire.Detach](p)
	if e := unsubscribe("list"); e != nil || b.hasQueue("jms.client.peer.list") || !b.hasQueue("jms.global.list") {
		t.Fatalf("unsubscribing has not ended just the client's own subscription: %v", e)
	}
	if e := unsubscribe("list|global", "shared", "global"); e != nil || b.hasQueue("jms.global.list") {
		t.Fatalf("unsubscribing has not ended the global subscription: %v", e)
	}
}

func TestSubscriptionNeedsOnlyTheRightsForWhatItDoes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	const own, queue = `^jms\.client\.shop\.`, "jms.client.shop.list"
	b.permit("ann", own, own, own)
	ann, guest := b.jmsClientAs("ann", "sesame", "shop"), b.jmsClient("shop")
	if ann.isRefused("prices", durably("list"), wire.UnauthorizedAccess); b.hasQueue(queue) {
		t.Error("a refused link has left a queue")
	}
	b.permit("ann", own, own, own+`|^amq\.topic$`)
	b.jmsClientAs("ann", "sesame", "bank").isRefused("prices", durably("list"), wire.UnauthorizedAccess)
	ann.subscribe("prices", durably("list")).leave()
	guest.publish("prices", "a", "b")

	b.permit("ann", own, "", own+`|^amq\.topic$`)
	ann.isRefused("news", durably("list"), wire.UnauthorizedAccess)
	b.permit("ann", "", "", own+`|^amq\.topic$`)
	b.check(ann.subscribe("prices", durably("list")).takes("a").Close(b.ctx)) // go-amqp drops the refusal
	s := ann.subscribe("prices", durably("list")).takes("b")
	b.permit("ann", "", "", own)
	if b.expectDetach(s.Receiver, wire.UnauthorizedAccess); !b.hasQueue(queue) {
		t.Error("the broker's detach has ended the subscription")
	}
}

func TestRefusedLinkNeitherBeginsNorReplacesASubscription(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.check(b.router.Declare(b.ctx, exchange.Declaration{Namespace: "/", Name: "hash", Type: "x-consistent-hash"}))
	client, p := b.jmsClient("peer"), b.narrowPeer()
	client.subscribe("prices", durably("old")).leave()
	client.publish("prices", "kept")
	for handle, name := range []string{"old", "new"} {
		client.isRefused("/exchanges/hash/no-weight", durably(name), wire.PreconditionFailed)
		client.isRefused("/exchanges/hash/1", filtered(durably(name), amqp.NewSelectorFilter("a = 1")), wire.PreconditionFailed)
		long := definition{exchange: "amq.topic", key: "prices", selector: strings.Repeat("a", wire.MinMaxFrameSize)}
		p.send(&wire.Attach{Name: name, Handle: uint32(handle), Role: wire.Receiver, Source: long.source(subscriptionID{})})
		expect[*wire.Attach](p)
		p.reported(expect[*wire.Detach](p).Error, wire.FrameSizeTooSmall)
	}
	if b.hasQueue("jms.client.peer.new") {
		t.Error("a refused link has left a subscription")
	}
	b.ready("jms.client.peer.old", 1)
	client.subscribe("prices", durably("old")).takes("kept")
}

func TestUnsubscribingNeedsNoRightToRead(t *testing.T) {
	t.Parallel()
	const own, queue = `^jms\.client\.peer\.`, "jms.client.peer.list"
	for _, read := range []string{own, ""} {
		b := startBroker(t)
		client := b.jmsClient("peer")
		client.subscribe("prices", durably("list")).leave()
		client.publish("prices", "secret")
		attach := func(configure string) (*peer, bool) {
			b.permit("ann", configure, "", read)
			p := b.peerAs("ann")
			p.send(&wire.Attach{Name: "list", Role: wire.Receiver})
			return p, expect[*wire.Attach](p).Source != nil
		}
		if _, found := attach(""); found {
			t.Error("a user who may neither read nor end a subscription is shown its source")
		}
		p, _ := attach(own)
		p.send(&wire.Flow{IncomingWindow: 10, Handle: wire.Some(0), LinkCredit: wire.Some(1)})
		p.reported(expect[*wire.Detach](p).Error, wire.UnauthorizedAccess)
		b.ready(queue, 1)
		p, _ = attach(own)
		p.send(&wire.Detach{Closed: true})
		if e := expect[*wire.Detach](p).Error; e != nil || b.hasQueue(queue) {
			t.Errorf("with the right to read %q, the subscription has not ended: %v", read, e)
		}
	}
}

func TestSubscriptionSparesAQueueOfItsName(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("jms.client.shop.list", 1, nil)
	b.jmsClient("shop").isRefused("prices", durably("list"), wire.PreconditionFailed)
	b.ready("jms.client.shop.list", 1)
}

func TestEachSubscriptionHasAQueueNameOfItsOwn(t *testing.T) {
	long := strings.Repeat("é", 300)
	parts := []string{"", "a", "a.b", "b", "a%2Eb", ".", "b.a", long, "x" + long, long + "x", strings.Repeat("x", 300)}
	seen := map[string]subscriptionID{}
	for _, client := range parts {
		for _, name := range parts[1:] {
			for _, id := range []subscriptionID{{client, name, false, false}, {client, name, false, true}, {"", name, true, false}, {"", name, true, true}} {
				queue := id.queueName()
				if other, taken := seen[queue]; taken && other != id || topic.CheckAMQPName(queue) != nil || strings.ToValidUTF8(queue, "") != queue {
					t.Fatalf("%+v has the queue %q, and so has %+v", id, queue, other)
				}
				seen[queue] = id
			}
		}
	}
	if queue := (subscriptionID{client: "a", name: strings.Repeat("x", 300)}).queueName(); topic.KafkaName(queue) != queue {
		t.Errorf("Kafka has another name for %q", queue)
	}
}
