package links

import (
	"fmt"
	"strings"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// device is an MQTT client that has subscribed to a filter.
type device struct {
	t *testing.T
	mqtt.Client
	got chan string
}

func connect(t *testing.T, address, filter string) *device {
	t.Helper()
	d := &device{t: t, got: make(chan string, 10_000)}
	d.Client = mqtt.NewClient(mqtt.NewClientOptions().AddBroker("tcp://" + address).SetAutoReconnect(false))
	d.finish(d.Connect())
	t.Cleanup(func() { d.Disconnect(0) })
	d.finish(d.Subscribe(filter, 1, func(_ mqtt.Client, m mqtt.Message) { d.got <- m.Topic() + "=" + string(m.Payload()) }))
	return d
}

func (d *device) finish(token mqtt.Token) {
	d.t.Helper()
	if !token.WaitTimeout(client.Patience) {
		d.t.Fatal("the broker does not answer")
	}
	must(d.t, token.Error())
}

func (d *device) say(topic, payload string) { d.finish(d.Publish(topic, 1, false, payload)) }

func (d *device) hears(want ...string) {
	d.t.Helper()
	for _, w := range want {
		if got := client.Arrival(d.t, d.got); got != w {
			d.t.Fatalf("the device gets %.100s in place of %.100s", got, w)
		}
	}
}

func TestABridgeCarriesBothWaysWithoutEchoes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	bridgeBothWays(t, start(t).b.MQTT)
}

func TestABridgeWaitsAtTheStorageQuota(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	address := start(t).b.MQTT
	here := start(t, address)
	edge, centre := connect(t, here.b.MQTT, "s/#"), connect(t, address, "unused")
	centre.finish(centre.Publish("s/state", 1, true, "on"))
	admin.LoginSays(t, here.b, fmt.Sprintf("link add down -from mqtt://%s/s/# -to mqtt:s/#", address), 0)
	edge.hears("s/state=on")
	admin.LoginSays(t, here.b, "limit set max-storage-bytes 0", 0)
	must(t, here.b.Settle())
	centre.finish(centre.Publish("s/a", 0, false, "never resent"))
	here.awaitLinks("max-storage-bytes")
	admin.LoginSays(t, here.b, "limit clear max-storage-bytes", 0)
	edge.hears("s/a=never resent")
}

func bridgeBothWays(t *testing.T, address string) {
	for _, version := range []string{"3.1.1", "5"} {
		here := start(t, address)
		site := "site" + version[:1]
		edge, centre := connect(t, here.b.MQTT, "s/#"), connect(t, address, site+"/#")
		edge.finish(edge.Publish("s/state", 1, true, "on"))
		edge.hears("s/state=on")
		admin.LoginSays(t, here.b, fmt.Sprintf("link add up -both -mqtt-version %s -from mqtt:s/# -to mqtt://%s/%s/s/#", version, address, site), 0)
		centre.hears(site + "/s/state=on")
		here.awaitLinks(running)
		connect(t, address, site+"/+/state").hears(site + "/s/state=on")
		for i := range 3 { // an echo would come before the next message
			edge.say("s/a", fmt.Sprint(i))
			edge.hears(fmt.Sprint("s/a=", i))
			centre.hears(fmt.Sprint(site, "/s/a=", i))
			centre.say(site+"/s/b", fmt.Sprint(i))
			centre.hears(fmt.Sprint(site, "/s/b=", i))
			edge.hears(fmt.Sprint("s/b=", i))
		}
		here.awaitLinks(`"backlog":0`)
		admin.LoginSays(t, here.b, fmt.Sprintf("link add down -from mqtt://%s/%s/s/a -to mqtt:s/a", address, site), 1, "loop forever")
		admin.LoginSays(t, here.b, "link delete up", 0)
		awaitWithout(here, "polylog/sessions", "bridge.up")
	}
}

func TestABridgesBacklogOutlastsOutages(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.b.MQTT)
	there.declare("all", nil)
	must(t, there.channel().QueueBind("all", "#", "amq.topic", false, nil))
	here.put("bridge", "up", `"uri":"mqtt://%s","max-packet-size":1000,"topics":[{"filter":"s/#"}]`, there.b.MQTT)
	here.awaitLinks(running)
	must(t, there.b.Stop())
	edge := connect(t, here.b.MQTT, "unused")
	bodies := client.Numbered("m", 600)
	for i, body := range bodies[:400] {
		edge.finish(edge.Publish("s/a", byte(i%2), false, body))
	}
	edge.say("s/a", strings.Repeat("x", 1000))
	time.Sleep(time.Minute) // of simulated time
	admin.AwaitMetric(t, `polylog_problems_by_kind{kind="link"}`, 1, here.b)
	must(t, there.b.Start())
	there.conn = nil
	time.Sleep(time.Minute)
	there.take("all", bodies[:400]...)
	here.awaitLinks(running, `"undelivered":1`)

	admin.LoginSays(t, here.b, "link pause up", 0)
	here.awaitAPI("polylog/sessions", `"connected":false`)
	for _, body := range bodies[400:] {
		edge.say("s/a", body)
	}
	must(t, here.b.Kill())
	must(t, here.b.Start())
	admin.LoginSays(t, here.b, "link resume up", 0)
	there.take("all", bodies[400:]...)
}

func TestAForbiddenTopicHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	there := start(t)
	there.api("PUT users/edge", `{"password":"guest","tags":""}`)
	there.api("PUT polylog/mosquitto-acl/%2F", "user edge\ntopic write s/open\nuser guest\ntopic #\n")
	there.declare("all", nil)
	must(t, there.channel().QueueBind("all", "#", "amq.topic", false, nil))
	here := start(t, there.b.MQTT)
	here.put("bridge", "up", `"uri":"mqtt://edge:guest@%s","version":"5","topics":[{"filter":"s/#"}]`, there.b.MQTT)
	here.awaitLinks(running)
	edge := connect(t, here.b.MQTT, "unused")
	edge.say("s/closed", "no")
	here.awaitLinks(`"state":"waiting"`, "s/closed")
	edge.say("s/open", "yes")
	here.awaitLinks(running, `"moved":1`, `"undelivered":1`)
	there.awaitReady("all", 1)
	here.take("__undelivered", "no")
}

func TestNoMessagePassesOneThatAFullRemoteHasRefused(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	there.declare("full", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	there.declare("free", nil)
	for _, name := range []string{"full", "free"} {
		must(t, there.channel().QueueBind(name, "s."+name, "amq.topic", false, nil))
	}
	there.send("full", "old")
	here := start(t, there.b.MQTT)
	here.put("bridge", "up", `"uri":"mqtt://%s","version":"5","topics":[{"filter":"s/#"}]`, there.b.MQTT)
	here.awaitLinks(running)
	edge := connect(t, here.b.MQTT, "unused")
	edge.say("s/full", "first")
	here.awaitLinks(`"state":"waiting"`, "s/full")
	edge.say("s/free", "second")
	time.Sleep(time.Minute) // of simulated time
	there.awaitReady("free", 0)
	there.take("full", "old", "first")
	there.take("free", "second")
}

func TestARetainedMessageTooManyHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := siteOf(t, harness.Start(t, harness.Options{Alone: true, Env: []string{remotesEnv(there.b.MQTT), "POLYLOG_MQTT_RETAINED_MAX=1"}}))
	here.put("bridge", "down", `"uri":"mqtt://%s","version":"5","topics":[{"filter":"s/#","direction":"in"}]`, there.b.MQTT)
	here.awaitLinks(running)
	edge, centre := connect(t, here.b.MQTT, "s/#"), connect(t, there.b.MQTT, "unused")
	centre.finish(centre.Publish("s/a", 1, true, "1"))
	edge.hears("s/a=1")
	centre.finish(centre.Publish("s/b", 1, true, "2"))
	centre.say("s/c", "3")
	edge.hears("s/c=3")
	here.take("__undelivered", "2")
}

func TestABridgesBacklogOutlastsItsCreatorsRights(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	there.declare("all", nil)
	must(t, there.channel().QueueBind("all", "#", "amq.topic", false, nil))
	here := start(t, there.b.MQTT)
	grant := func(read string) {
		here.api("PUT permissions/%2F/ann", `{"configure":".*","write":".*","read":"`+read+`"}`)
	}
	here.api("PUT users/ann", `{"password":"guest","tags":"policymaker"}`)
	grant(".*")
	here.as("ann", 201, "PUT parameters/bridge/%2F/up", fmt.Sprintf(`{"value":{"uri":"mqtt://%s","reconnect-delay":1,"topics":[{"filter":"s/#"}]}}`, there.b.MQTT))
	edge := connect(t, here.b.MQTT, "unused")
	for _, change := range [][2]func(){
		{func() { grant("") }, func() { grant(".*") }},
		{func() { here.api("DELETE users/ann", ``) }, func() { admin.LoginSays(t, here.b, "link resume up", 0) }},
	} {
		here.awaitLinks(running)
		must(t, there.b.Stop())
		edge.say("s/a", "held")
		change[0]()
		edge.say("s/a", "at once")
		must(t, there.b.Start())
		there.conn = nil
		time.Sleep(time.Minute) // of simulated time
		edge.say("s/a", "later")
		here.awaitLinks(`"state":"waiting"`, "ann", `"backlog":3`)
		there.awaitReady("all", 0)
		change[1]()
		there.take("all", "held", "at once", "later")
		time.Sleep(time.Minute)
	}
}

func TestAnEditOfAFilterKeepsTheBacklogThatItMatches(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.b.MQTT)
	edge, centre := connect(t, here.b.MQTT, "unused"), connect(t, there.b.MQTT, "s/#")
	for i, filter := range []string{"s/a/#", "s/#", "+/a/1", "s/a/+"} {
		here.put("bridge", "up", `"uri":"mqtt://%s","topics":[{"filter":%q}]`, there.b.MQTT, filter)
		if i > 0 {
			admin.LoginSays(t, here.b, "link resume up", 0)
			centre.hears(fmt.Sprint("s/a/1=", i-1))
		}
		here.awaitLinks(running)
		time.Sleep(time.Minute) // of simulated time
		admin.LoginSays(t, here.b, "link pause up", 0)
		time.Sleep(time.Minute)
		edge.say("s/b/1", "no later filter matches it")
		edge.say("s/a/1", fmt.Sprint(i))
	}
}

func TestABridgeNamesTheMessageAtWhichTheRemoteHangsUp(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := siteOf(t, harness.Start(t, harness.Options{Alone: true, Env: []string{"POLYLOG_MQTT_PACKET_MAX=1024"}}))
	here := start(t, there.b.MQTT)
	here.put("bridge", "up", `"uri":"mqtt://%s","reconnect-delay":1,"topics":[{"filter":"s/#"}]`, there.b.MQTT)
	here.awaitLinks(running)
	edge := connect(t, here.b.MQTT, "unused")
	edge.say("s/large", strings.Repeat("x", 2000))
	for range 3 {
		edge.say("s/innocent", "x")
	}
	time.Sleep(time.Minute) // of simulated time
	for range 6 {
		must(t, client.ExpectText(here.api("GET polylog/links", ``), "s/large"))
		time.Sleep(time.Second)
	}
}

func TestABridgeRecoversWhenTheRemoteRestoresItsPermission(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	for _, version := range []string{"3.1.1", "5"} {
		loseSubscription(t, version)
	}
}

func loseSubscription(t *testing.T, version string) {
	there := start(t)
	here := start(t, there.b.MQTT)
	grant := func(read string) {
		there.api("PUT permissions/%2F/ann", `{"configure":".*","write":".*","read":"`+read+`"}`)
		time.Sleep(2 * time.Minute) // of simulated time
	}
	there.api("PUT users/ann", `{"password":"guest","tags":""}`)
	grant(".*")
	here.put("bridge", "up", `"uri":"mqtt://ann:guest@%s","version":%q,"topics":[{"filter":"down/#","direction":"in"},{"filter":"up/#"}]`, there.b.MQTT, version)
	here.awaitLinks(running)
	edge, centre := connect(t, here.b.MQTT, "down/#"), connect(t, there.b.MQTT, "up/#")
	grant("")
	if version == "5" { // only this bridge subscribes again; the remote resumes the other's subscription
		here.awaitLinks(`"state":"waiting"`, "refuses the subscription")
	}
	edge.say("up/a", "once")
	time.Sleep(2 * time.Minute)
	grant(".*")
	edge.say("up/a", "next")
	centre.hears("up/a=once", "up/a=next")
	centre.say("down/a", "again")
	edge.hears("down/a=again")
}

func TestAKeyThatIsNoTopicReachesNeitherSubscriberNorBridge(t *testing.T) {
	t.Parallel()
	sim.Only(t, 1)
	there := start(t)
	here := start(t, there.b.MQTT)
	here.put("bridge", "up", `"uri":"mqtt://%s","topics":[{"filter":"up/#"}]`, there.b.MQTT)
	here.awaitLinks(running)
	edge, centre := connect(t, here.b.MQTT, "up/#"), connect(t, there.b.MQTT, "up/#")
	for _, key := range []string{"up.a+b", "up.#", "up.a\tb", "up.\xff", "up.valid"} {
		here.publish("amq.topic", key, text("x"))
	}
	edge.hears("up/valid=x")
	centre.hears("up/valid=x")
}
