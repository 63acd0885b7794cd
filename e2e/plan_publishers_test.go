package e2e

import (
	"errors"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// publishJSON takes publishes as "EXCHANGE>KEY".
func publishJSON(t *testing.T, b *harness.Broker, publishes ...string) {
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	must(t, ch.Confirm(false))
	publisher := client.NewConfirmer(t, ch)
	for _, each := range publishes {
		x, key, _ := strings.Cut(each, ">")
		publisher.Sends(x, key, amqp.Publishing{ContentType: "application/json", Body: []byte("{}")}, true)
	}
	must(t, conn.Close())
}

// declareBindings takes bindings of topic exchanges as "EXCHANGE QUEUE KEY".
func declareBindings(t *testing.T, b *harness.Broker, bindings ...string) *amqp.Channel {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	for _, each := range bindings {
		w := strings.Fields(each)
		must(t, ch.ExchangeDeclare(w[0], "topic", true, false, false, false, nil))
		client.Declare(t, ch, w[1], nil)
		must(t, ch.QueueBind(w[1], w[2], w[0], false, nil))
	}
	return ch
}

func produceTo(t *testing.T, b *harness.Broker, topics ...string) {
	producer := client.ClusterKafka(t, b)
	for _, name := range topics {
		client.Produce(t, producer, client.Record(name, 0, "{}"))
	}
}

func awaitOverviewWithout(t *testing.T, b *harness.Broker, texts ...string) {
	t.Helper()
	for _, text := range texts {
		await(t, "the end of a problem", func() error {
			if strings.Contains(admin.CallAPI(t, b.HTTP, "GET overview", ``), text) {
				return errors.New(text + " is still reported")
			}
			return nil
		})
	}
}

func TestSwitchedProducersAreCheckedAfterARestart(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b := harness.Start(t, harness.Options{Alone: true})
	ch := declareBindings(t, b, "orders created created", "orders mailer created", "users auditor #", "parcels tracker *", "depot sorter sent", "x jobs j")
	must(t, ch.ExchangeBind("depot", "#", "parcels", false, nil))
	admin.LoginSays(t, b, "exchange pair depot -topic-per key", 0)
	admin.LoginSays(t, b, "topic create deleted", 0)
	publishJSON(t, b, "orders>created", "users>deleted", "parcels>sent", "depot>sent", ">jobs")
	must(t, b.Restart())

	produceTo(t, b, "created", "deleted", "sent", "jobs")
	admin.AwaitAPI(t, b, "overview",
		`queue \"mailer\" of exchange \"orders\" did not get 1 record`, `queue \"auditor\" of exchange \"users\" did not get`,
		`missed the queue \"tracker\" of exchange \"parcels\"`,
		`\"sent\" in vhost \"/\" without the AMQP messages' content type \"application/json\"`, `\"jobs\" in vhost \"/\" without`)

	for _, line := range []string{"created route.exchange=orders route.key=topic content.type=a/b", "deleted route.warn=false", "jobs content.type=a/b"} {
		admin.LoginSays(t, b, "topic set "+line, 0)
	}
	produceTo(t, b, "created", "deleted", "jobs")
	awaitOverviewWithout(t, b, "half-connected", `\"jobs\"`, `\"created\"`)

	admin.AwaitAPI(t, b, "overview", "misrouted")
	admin.LoginSays(t, b, "topic bind tracker depot sent", 0)
	awaitOverviewWithout(t, b, "misrouted")
}

func TestPublisherThatOutlastsAPairingIsReported(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b := harness.Start(t, harness.Options{Alone: true})
	declareBindings(t, b, "events billing paid", "events billing refund.*", "events billing sent", "events audit unread")
	const pair = "exchange pair events -topic-per key -wildcards"
	admin.LoginSays(t, b, pair, 0)
	admin.LoginSays(t, b, "move billing -to-group billing -topics auto", 0)
	publishJSON(t, b, "events>sent")
	admin.LoginSays(t, b, "queue delete billing -if-empty", 0)
	admin.LoginSays(t, b, "exchange unpair events", 0)
	var overview string
	await(t, "the reports", func() error {
		publishJSON(t, b, "events>unread", "events>paid", "events>refund.eu")
		overview = admin.CallAPI(t, b.HTTP, "GET overview", ``)
		return client.ExpectText(overview, `topic \"paid\" in vhost \"/\" miss AMQP messages to the unpaired exchange \"events\"`, "events.refund.any")
	})
	if strings.Contains(overview, `\"sent\"`) || strings.Contains(overview, `\"unread\"`) {
		t.Errorf("a topic without a publisher or a group is reported: %s", overview)
	}
	admin.LoginSays(t, b, "topic bind paid events paid", 0)
	admin.LoginSays(t, b, "topic set events.refund.any route.warn=false", 0)
	awaitOverviewWithout(t, b, "still-published")
}

func TestProducerInTheWrongVhostIsReported(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	b := harness.Start(t, harness.Options{Alone: true})
	admin.CallAPI(t, b.HTTP, "PUT vhosts/shop", ``)
	admin.CallAPI(t, b.HTTP, "PUT permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	for _, name := range []string{"lost", "wanted"} {
		admin.CallAPI(t, b.HTTP, "PUT exchanges/shop/"+name, `{"type":"fanout"}`)
		admin.LoginSays(t, b, "exchange pair "+name+" -topic-per exchange -vhost shop", 0)
		admin.LoginSays(t, b, "topic create "+name, 0)
	}
	admin.LoginSays(t, b, "group reset g wanted -to earliest", 0)
	produceTo(t, b, "wanted", "lost")
	admin.AwaitAPI(t, b, "overview", `Nobody reads 1 record of the topic \"lost\" in vhost \"/\", but vhost \"shop\"`)
	if overview := admin.CallAPI(t, b.HTTP, "GET overview", ``); strings.Contains(overview, "wanted") {
		t.Errorf("a topic with a group is reported: %s", overview)
	}
	admin.LoginSays(t, b, "group reset g lost -to earliest", 0)
	awaitOverviewWithout(t, b, "wrong-vhost")
}

func TestOtherNodesKnowRecentPublishes(t *testing.T) {
	t.Parallel()
	sim.OrSoak(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{}).Nodes
	declareBindings(t, nodes[0], "users auditor #")
	admin.LoginSays(t, nodes[0], "topic create deleted", 0)
	publishJSON(t, nodes[0], "users>deleted")
	admin.LoginSays(t, nodes[1], "plan", 0, "users, deleted: last at")
	must(t, nodes[0].Stop())
	admin.AwaitAPI(t, nodes[2], "polylog/plan", `"exchange":"users","key":"deleted"`)
	produceTo(t, nodes[1], "deleted")
	admin.AwaitAPI(t, nodes[2], "overview", `queue \"auditor\" of exchange \"users\" did not get`)
}

func TestPlanShowsPublishersToThoseWhoMayRead(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	must(t, ch.QueueBind("shipping", "user.*", "events", false, nil))
	publishJSON(t, b, "events>order.paid", "events>user.carl", ">billing")
	admin.LoginSays(t, b, "plan", 0, "user guest, content type application/json, behind 'user.*', switch to topic events.user.any",
		"move billing -to-group billing -http", "amq.default, billing: topic billing")
	admin.AwaitAPI(t, b, "polylog/plan/%2F?commands=lines", `"switch":[["polylog move billing -to-group billing"]]`)

	admin.CallAPI(t, b.HTTP, "POST definitions", `{
		"users":[{"name":"ann","password":"sesame","tags":"management"},{"name":"watcher","password":"sesame","tags":"monitoring"}],
		"permissions":[{"user":"ann","vhost":"/","configure":".*","write":".*","read":"events"}],
		"topic_permissions":[{"user":"ann","vhost":"/","exchange":"events","write":".*","read":"^order"}]}`)
	for user, want := range map[string]int{"ann": 1, "watcher": 0} {
		out, _ := runWithInput(t, "sesame", "plan", "-http", b.HTTP, "-user", user, "-password-file", "-")
		must(t, client.ExpectText(out, "you may not read their messages"))
		if strings.Count(out, "last at") != want || strings.Contains(out, "carl") || strings.Contains(out, "guest") {
			t.Errorf("%s sees %s", user, out)
		}
	}
}

func TestPlanListsShovelsAndHTTPPublishers(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b, ch := startEvents(t)
	client.Declare(t, ch, "inbox", nil)
	admin.CallAPI(t, b.HTTP, "PUT parameters/shovel/%2F/s",
		`{"value":{"src-uri":"amqp://","src-queue":"inbox","dest-uri":"amqp://","dest-exchange":"events","dest-exchange-key":"order.paid"}}`)
	admin.CallAPI(t, b.HTTP, "POST exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"inbox","payload":"x","payload_encoding":"string"}`)
	admin.AwaitAPI(t, b, "polylog/plan", `"exchange":"","key":"inbox","user":"guest"`, `"exchange":"events","key":"order.paid","user"`)
}
