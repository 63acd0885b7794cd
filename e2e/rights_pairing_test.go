package e2e

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// newSharedExchange makes a vhost with the topic exchange "events", and a queue for each key.
func newSharedExchange(t *testing.T, b *harness.Broker, vhost string, keys ...string) (root *prober) {
	apiStep("PUT", "vhosts/%s", "").do(&prober{t: t, b: b, vhost: vhost, user: "guest", password: "guest"})
	root = newProber(t, b, vhost, "guest", "guest")
	root.byAMQP(func(ch *amqp.Channel) error {
		must(t, ch.ExchangeDeclare("events", "topic", true, false, false, false, nil))
		for i, key := range keys {
			client.Declare(t, ch, fmt.Sprint("q", i), nil)
			must(t, ch.QueueBind(fmt.Sprint("q", i), key, "events", false, nil))
		}
		return nil
	})
	return root
}

// reads fails the test unless all protocols give the same verdict.
func (p *prober) reads(topic string) bool {
	may := map[string]bool{
		"read by Kafka": p.fetches(topic), "read by AMQP 1.0": p.streamsByAMQP10(topic),
		"read by HTTP": p.byHTTP("GET", "polylog/topics/%s/"+topic+"/messages", ""),
		"read by AMQP": p.byAMQP(func(ch *amqp.Channel) error {
			must(p.t, ch.Qos(1, 0, false))
			_, err := ch.Consume(topic, "", false, false, false, false, amqp.Table{"x-stream-offset": "next"})
			return err
		}),
	}
	checkProtocolsAgree(p.t, may)
	return may["read by Kafka"]
}

func (p *prober) login() kgo.Opt {
	return kgo.SASL(plain.Auth{User: p.vhost + ":" + p.user, Pass: p.password}.AsMechanism())
}

func (p *prober) redeclaresAsFanout(exchange string) {
	ch := client.OpenChannel(p.t, p.amqp)
	must(p.t, ch.ExchangeDelete(exchange, false, false))
	must(p.t, ch.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil))
}

func TestPairedTopicsKeepATopicPermission(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	root := newSharedExchange(t, b, "site", "shop.paid", "shop.eu.*", "hr.hired", "hr.eu.*")
	apiStep("PUT", "permissions/%s/ann", `{"configure":".*","write":".*","read":".*"}`).do(root)
	admin.LoginSays(t, b, "exchange pair events -topic-per key -wildcards -vhost site", 0)
	admin.LoginSays(t, b, "topic create to.events route.exchange=events -vhost site", 0)
	ann := newProber(t, b, "site", "ann", "sesame")
	expect := func(when string, want ...string) {
		t.Helper()
		for _, name := range []string{"shop.paid", "events.shop.eu.any", "hr.hired", "events.hr.eu.any", "to.events"} {
			if got := ann.reads(name); got != slices.Contains(want, name) {
				t.Errorf("%s, she may read %s: %t", when, name, got)
			}
		}
	}
	expect("without a topic permission", "shop.paid", "events.shop.eu.any", "hr.hired", "events.hr.eu.any", "to.events")
	admin.LoginSays(t, b, `permission set-topic ann events ^shop\. ^shop\. -vhost site`, 0)
	expect("with a topic permission", "shop.paid", "events.shop.eu.any")
	if ann.byAMQP(func(ch *amqp.Channel) error { return ch.Publish("", "hr.hired", false, false, amqp.Publishing{}) }) {
		t.Error("she may put a message into another team's topic")
	}
	for _, change := range []string{"to.events -reset route.exchange", "hr.hired mqtt.topic=true"} {
		out, _ := runWithInput(t, "sesame", strings.Fields("topic set "+change+" -vhost site -user ann -password-file - -http "+b.HTTP)...)
		must(t, client.ExpectText(out, `topic permission on exchange "events"`))
	}
	aclStep("ann", "*", kadm.OpRead, kmsg.ACLPermissionTypeAllow).do(root)
	aclStep("ann", "hr.hired", kadm.OpRead, kmsg.ACLPermissionTypeAllow).do(root)
	expect("with ACLs", "shop.paid", "events.shop.eu.any", "hr.hired")
	admin.LoginSays(t, b, "exchange unpair events -vhost site", 0)
	expect("after the pairing", "shop.paid", "events.shop.eu.any", "hr.hired")
	ann.redeclaresAsFanout("events")
	expect("after she has redeclared the exchange", "shop.paid", "events.shop.eu.any", "hr.hired")
}

func TestPairingEndsTheReadsOfARestrictedUser(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	root := newSharedExchange(t, b, "site", "#")
	apiStep("PUT", "permissions/%s/ann", `{"configure":".*","write":".*","read":".*"}`).do(root)
	admin.LoginSays(t, b, `permission set-topic ann events ^shop\. ^shop\. -vhost site`, 0)
	ann := newProber(t, b, "site", "ann", "sesame")
	client.Produce(t, client.Kafka(t, b, kgo.AllowAutoTopicCreation(), root.login()), &kgo.Record{Topic: "events"})
	ch := client.OpenChannel(t, ann.amqp)
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("events", "", false, false, false, false, amqp.Table{"x-stream-offset": "next"})
	must(t, err)
	admin.LoginSays(t, b, "exchange pair events -topic-per exchange -vhost site", 0)
	root.byAMQP(func(ch *amqp.Channel) error {
		return ch.Publish("events", "hr.salary", false, false, amqp.Publishing{})
	})
	if d, isOpen := <-deliveries; isOpen {
		t.Errorf("her consumer gets %s", d.RoutingKey)
	}
	ann.redeclaresAsFanout("events")
	if ann.reads("events") || ann.subscribes("events/#") {
		t.Error("she may still read the topic")
	}
	if ann.byAMQP(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare("events", true, false, false, false, nil)
		return err
	}) {
		t.Error("she may turn the topic into her queue")
	}
}

func TestATopicRoutesOnlyItsOwnKeys(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann", 0)
	root := newSharedExchange(t, b, "site", "shop.paid", "shop.eu.*", "hr.hired")
	admin.LoginSays(t, b, "exchange pair events -topic-per key -wildcards -vhost site", 0)
	admin.LoginSays(t, b, "topic create to.events route.exchange=events -vhost site", 0)
	admin.LoginSays(t, b, "topic set hr.hired route.key=key -vhost site", 0)
	apiStep("PUT", "permissions/%s/ann", `{"configure":"","write":"shop|^to|hired","read":""}`).do(root)
	ann := newProber(t, b, "site", "ann", "sesame")
	probe := func() string {
		return fmt.Sprint(ann.produces("shop.paid", "hr.hired"), ann.produces("events.shop.eu.any", "shop.eu.x"), ann.produces("to.events", "hr.hired"),
			ann.produces("events.shop.eu.any", "hr.hired"), ann.produces("events.shop.eu.any", "#"), ann.produces("hr.hired", "shop.paid"))
	}
	if got := probe(); got != "true true true false false false" {
		t.Errorf("with permission on the topics: %s", got)
	}
	apiStep("PUT", "permissions/%s/ann", `{"configure":"","write":"events|shop|hired","read":""}`).do(root)
	if got := probe(); got != "true true true true true true" {
		t.Errorf("with permission on the exchange: %s", got)
	}
}

func TestOnlyAnAdministratorDeletesACaptureTopic(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	root := newSharedExchange(t, b, "site")
	apiStep("PUT", "permissions/%s/ann", `{"configure":".*","write":".*","read":".*"}`).do(root)
	admin.LoginSays(t, b, "topic create all capture.exchanges=.* -vhost site", 0)
	ann := newProber(t, b, "site", "ann", "sesame")
	byKafka := ann.ask(&kmsg.DeleteTopicsRequest{TopicNames: []string{"all"}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("all")}}})
	if ann.isAllowed(byKafka.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode) || ann.byHTTP("DELETE", "polylog/topics/%s/all", "") ||
		ann.byAMQP(func(ch *amqp.Channel) error { _, err := ch.QueueDelete("all", false, false, false); return err }) {
		t.Error("she may delete the topic")
	}
	apiStep("DELETE", "polylog/topics/%s/all", "").do(root)
}

// After each step of a plan, a user reads from its new topics only keys that she could have bound,
// and reaches only the queues that she could publish to, or that the written topic stands for.
func TestRandomRightsHoldAfterEachStepOfAPlan(t *testing.T) {
	t.Parallel()
	b := harness.Start(t, harness.Options{})
	admin.LoginSays(t, b, "user add ann -tags management", 0)
	for _, s := range seed.Draw(4) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			checkRightsInPlan(t, b, s)
		})
	}
}

func checkRightsInPlan(t *testing.T, b *harness.Broker, s uint64) {
	r := rand.New(rand.NewPCG(s, 0))
	keys := oneOf(r, []string{"#", "#"}, []string{"shop.paid", "hr.hired"}, []string{"shop.*", "hr.*"}, []string{"shop.paid", "hr.*", "#"})
	root := newSharedExchange(t, b, fmt.Sprint("v", s), keys...)
	names := func() string { return oneOf(r, ".*", "events", `^(q\d|events)$`, `^(shop\.|events\.|q1)`) }
	write, allowed := names(), oneOf(r, `^shop\.`, `^shop\.`, `^hr\.`, "")
	apiStep("PUT", "permissions/%s/ann", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, names(), write, names())).do(root)
	if allowed != "" {
		apiStep("PUT", "topic-permissions/%s/ann", fmt.Sprintf(`{"exchange":"events","write":%q,"read":%q}`, allowed, allowed)).do(root)
	}
	ann, plan := newProber(t, b, root.vhost, "ann", "sesame"), askForPlan(t, "", "-http", b.HTTP, "-vhost", root.vhost)
	steps := slices.Clone(plan.Setup)
	for _, q := range plan.Queues {
		_, err := client.OpenChannel(t, root.amqp).Consume(q.Name, "", true, false, false, false, nil) // takes the probes
		must(t, err)
		steps = append(steps, q.Switch...)
	}
	for i, step := range append(steps, plan.Finish...) {
		if out, status := runWithInput(t, "", append(step, "-http", b.HTTP)...); status != 0 {
			t.Fatalf("%q: %s", step, out)
		}
		for _, to := range plan.Producers {
			if i < len(plan.Setup)-1 {
				break
			}
			isAllowed := regexp.MustCompile(allowed).MatchString
			if allowed != "" && !isAllowed(to.Key) && ann.reads(to.Topic) {
				t.Errorf("after %q she reads %s, beyond %s", step, to.Topic, allowed)
			}
			for _, key := range []string{"shop.paid", "hr.hired"} {
				isOwn := to.Key == "" || to.Key[:2] == key[:2] || regexp.MustCompile(write).MatchString("events")
				if to.Topic == to.Key && key != to.Key { // the record's key is no routing key there
					continue
				}
				if i < len(steps) && (!isAllowed(key) || !isOwn) && ann.produces(to.Topic, key) {
					t.Errorf("after %q she routes %s through %s", step, key, to.Topic)
				}
			}
		}
	}
}
