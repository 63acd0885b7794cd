package e2e

import (
	"encoding/binary"
	"encoding/json"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// The steps share a cluster and run in order. Together they call every described operation.
func TestOwnAPIAnswersAsDescribedOnAnyNode(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	nodes := harness.StartCluster(t, harness.ClusterOptions{Env: harness.AnonymousLocal("POLYLOG_GROUP_INITIAL_DELAY=0s", "POLYLOG_TIER_URL="+t.TempDir(), "POLYLOG_TIER_OBJECT_MIN=1")}).Nodes
	a := newAPIClient(t, nodes)
	for _, step := range []struct {
		name string
		run  func(*testing.T, apiClient, *harness.Broker)
	}{
		{"topics", apiChangesTopics}, {"search", apiSearches}, {"states", apiShowsStates}, {"groups", apiManagesGroups},
		{"dead letters", apiMendsDeadLetters}, {"delays", apiListsDelayed}, {"routing", apiTriesRoutes},
		{"MQTT", apiManagesMQTT}, {"rights", apiKeepsToRights}, {"commands", commandsUseTheAPI}, {"disk", apiFreesTheDisk},
		{"users", apiImportsUsers}, {"links", apiPausesLinks}, {"imports", apiImportsTopics}, {"tier", apiOperatesTheBucket},
	} {
		if !t.Run(step.name, func(t *testing.T) { a := a; a.t = t; step.run(t, a, nodes[0]) }) {
			return
		}
	}
	a.expectAllCalled()
}

func apiPausesLinks(t *testing.T, a apiClient, b *harness.Broker) {
	admin.CallAPI(t, b.HTTP, "PUT parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-queue":"linked","dest-uri":"amqp://","dest-queue":"to"}}`)
	a.soonSays("GET links", `"state":"running"`, `"backlog":0`)
	a.says(204, "POST links/%2F/shovel/s/pause")
	a.says(200, "GET links/%2F", `"state":"paused"`)
	a.says(204, "POST links/%2F/shovel/s/resume")
	a.says(404, "POST links/%2F/shovel/absent/resume")
	admin.CallAPI(t, b.HTTP, "DELETE parameters/shovel/%2F/s", ``)
}

func apiOperatesTheBucket(t *testing.T, a apiClient, b *harness.Broker) {
	a.soonSays("GET tier", `"role":"owner"`, `"waiting_bytes":0`)
	a.says(204, "POST tier/adopt?force=false")
	a.says(200, "POST tier/snapshot", `"kind":"snapshot"`)
	a.soonSays("GET tier/job", `"done":true`, `"snapshot":{`)
	a.says(200, "POST tier/check", `"kind":"check"`)
	a.soonSays("GET tier/job", `"kind":"check"`, `"done":true`, `"lost":0`, `"snapshot":{`)
	a.says(204, "DELETE tier/job?id=another")
	a.says(204, "DELETE tier/job")

	a.says(201, "PUT topics/%2F/tiered?setting=remote.storage.enable=true&setting=local.retention.ms=0")
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "tiered", Value: []byte("lost")})
	client.AwaitRemote(t, b, "tiered")
	var status struct{ URL string }
	must(t, json.Unmarshal([]byte(a.says(200, "GET tier")), &status))
	objects, err := filepath.Glob(filepath.Join(status.URL, "*", "objects", "*"))
	must(t, err)
	lost := objects[len(objects)-1] // an upload that a sweep has overtaken leaves an earlier one
	must(t, os.Remove(lost))
	giveUp := "POST tier/give-up?object=" + url.QueryEscape(strings.TrimPrefix(lost, status.URL+"/"))
	a.soonSays(giveUp+"&dry_run=true", `"missing":true`, `"topic":"tiered"`, `"count":1`, `"dry_run":true`)
	a.soonSays(giveUp, `"count":1`, `"dry_run":false`)
	a.says(204, "POST tier/retire") // so this must be the last step
}

func apiChangesTopics(t *testing.T, a apiClient, b *harness.Broker) {
	a.says(200, "GET openapi.json")
	a.says(201, "PUT topics/%2F/a%2Fb?setting=retention.ms=60000", `"name":"a/b"`)
	a.says(409, "PUT topics/%2F/a%2Fb", "exists already")
	a.says(200, "PATCH topics/%2F/a%2Fb?partitions=2&reset=retention.ms&setting=retention.bytes=5000", `"partitions":2`)
	a.says(200, "GET topics/%2F/a%2Fb/settings", `"name":"retention.bytes","value":"5000","default":"-1","is_set":true,"has_effect":true`)
	a.says(200, "POST topics/%2F/a%2Fb/bindings?exchange=amq.direct&key=k")
	a.says(200, "GET topics/%2F/a%2Fb", `"exchange":"amq.direct","key":"k"`)
	a.says(200, "DELETE topics/%2F/a%2Fb/bindings?exchange=amq.direct&key=k")
	a.says(400, "DELETE topics/%2F/a%2Fb?topic=other", "already specified in the path")
	a.says(200, "DELETE topics/%2F/a%2Fb?dry-run=true", `"dry_run":true`)
	a.says(400, "DELETE topics/%2F/a%2Fb?force=true", "not a parameter")
	a.says(404, "GET topics/absent/a%2Fb", "no vhost")

	_, err := client.OpenChannel(t, client.DialAMQP(t, b)).QueueDeclare("mine", false, false, true, false, nil)
	must(t, err)
	a.says(200, "GET topics/%2F?page=1", `"total_count":1`)
	a.says(200, "GET topics?hidden=true&page=1&page_size=1&sort=partitions", `"kind":"exclusive queue"`, `"page_count":2`)
	for _, route := range []string{"messages", "messages/0/0", "tail", "ready", "dead-letters"} {
		a.says(403, "GET topics/%2F/mine/"+route)
	}
	a.says(200, "DELETE topics/%2F/a%2Fb")
}

func apiSearches(t *testing.T, a apiClient, b *harness.Broker) {
	const events = "GET topics/%2F/events/"
	a.says(201, "PUT topics/%2F/events?partitions=2&setting=retention.ms=-1")
	c := client.Kafka(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i, body := range []string{"a", "b", "Ärger", "d", "e"} {
		client.Produce(t, c, &kgo.Record{
			Topic: "events", Partition: int32(i % 2), Timestamp: time.UnixMilli(int64(1000 * (i + 1))), Key: []byte{"xyz"[i%3]},
			Value: []byte(body), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("id-" + body)}, {Key: "null"}},
		})
	}
	for query, want := range map[string]string{
		"count=2": "a,b,Ärger,d,e", "direction=backward&count=2": "e,d,Ärger,b,a",
		"time=3000": "Ärger,d,e", "time=1970-01-01T00:00:03Z&direction=backward": "Ärger,b,a",
		"partition=0&offset=1": "Ärger,e", "partition=0&offset=1&direction=backward&scan=1": "Ärger,a",
		"key=x&scan=1": "a,d", "text=%C3%A4RG": "Ärger", "text=ID-D": "d", "state=settled": "", "offset=latest": "",
	} {
		if got := a.collect(events + "messages?" + query); got != want {
			t.Errorf("%s finds %q, want %q", query, got, want)
		}
	}
	a.says(200, events+"messages?text=none&scan=3", `"scanned":3,"remaining":2,"done":false,"next":"2,1"`)
	for _, query := range []string{"state=lost", "offset=-1", "offset=1&time=1", "time=today", "next=a", "partition=2", "text=%FF", "scan=0"} {
		a.says(400, events+"messages?"+query)
	}
	a.says(200, events+"messages/1/0", `"body":"b"`, `"key":"y"`, `{"key":"null","value":null}`, `"topic":"events/y"`, `{"name":"trace","value":"id-b"}`)
	a.says(404, events+"messages/1/2")

	client.Produce(t, c, &kgo.Record{Topic: "events", Partition: 1, Value: []byte{0xff}})
	a.says(200, events+"messages?next=3,2", `"body":"/w==","body_encoding":"base64"`, `"next":"3,3"`)
	a.says(200, events+"tail?next=3,2", `"key":null`, `"next":"3,3"`)
}

func apiShowsStates(t *testing.T, a apiClient, b *harness.Broker) {
	const orders = "topics/%2F/orders/"
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "orders", amqp.Table{
		"x-queue-type": "quorum", "x-ack-policy": "retain", "x-delayed-retry-type": "failed", "x-delayed-retry-min": 3_600_000,
	})
	client.PublishConfirmed(t, conn, "orders", "settled", "held", "delayed", "requeued", "new")
	taken := []amqp.Delivery{client.Get(t, ch, "orders"), client.Get(t, ch, "orders"), client.Get(t, ch, "orders"), client.Get(t, ch, "orders")}
	must(t, taken[0].Ack(false))
	must(t, taken[2].Reject(true))
	must(t, taken[3].Nack(false, true))
	a.soonSays("GET "+orders+"offsets?buckets=2", `"end":5,"cursor":4,"settled":1,"held":1,"ready":2,"delayed":1`,
		`{"from":0,"to":2,"settled":1,"held":1,"ready":0,"delayed":0}`, `"ranges":[{"partition":0,"from":1,"to":2}]`)
	for state, want := range map[string]string{"settled": "settled", "held": "held", "delayed": "delayed", "ready": "new,requeued"} {
		if got := a.collect("GET " + orders + "messages?direction=backward&scan=1&state=" + state); got != want {
			t.Errorf("%s are %q, want %q", state, got, want)
		}
	}
	a.says(200, "GET "+orders+"messages?state=delayed", `"due_ms":`, `"failures":1`, `"scanned":1,`)
	a.says(200, "GET topics/%2F/orders", `"x-ack-policy":"retain"`, `"x-queue-type":"quorum"`)
	a.says(200, "GET settings/%2F/orders", `"origin":"argument"`)
	a.says(200, "GET "+orders+"messages/0/1", `"state":"held","holder":"`)
	a.says(200, "GET trace/%2F?id=absent&since=7d&topic=orders&header=message-id&bucket=true&count=1&scan=4", `"messages":[]`, `"remaining":1`)
	a.says(200, "GET topics/%2F?page=1&name=orders", `"ready":2`, `"unacknowledged":1`, `"delayed":1`, `"type":"quorum"`)

	a.says(200, "POST "+orders+"pause", `"paused":true`)
	a.says(200, "POST "+orders+"resume", `"paused":false`)
	a.says(200, "POST "+orders+"move?to-group=billing&dry-run=true", `"dry_run":true`, `"delayed":1`)
	a.says(409, "POST "+orders+"drop?offset=1", "not ready")
	a.says(200, "POST "+orders+"drop?offset=3")
	a.says(200, "POST "+orders+"replay?offset=0")
	a.says(200, "GET "+orders+"ready?count=1", `"body":"settled"`, `"more":true`)
}

func apiManagesGroups(t *testing.T, a apiClient, b *harness.Broker) {
	a.says(200, "POST groups/%2F/readers/reset/events?to=2&dry-run=true", `"dry_run":true`)
	a.says(404, "GET groups/%2F/readers")
	a.says(200, "POST groups/%2F/readers/reset/events?to=2")
	a.says(200, "GET topics/%2F/events/offsets?partition=1", `{"name":"readers","members":0,"committed":2,"lag":1}`)
	a.says(200, "GET topics?page=1&name=events", `"groups":1`, `"lag":2`)
	a.says(200, "GET topics?page=1&page_size=1&sort=lag&sort_reverse=true", `"name":"events"`)
	a.says(200, "GET topics?page=1&page_size=1&sort=records", `"name":"orders"`)

	anyNode := kgo.Dialer(new(net.Dialer).DialContext) // b need not be the group's coordinator
	member := client.Kafka(t, b, anyNode, kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("events"), kgo.ClientID("till"), kgo.DisableAutoCommit())
	must(t, member.PollFetches(t.Context()).Err())
	a.says(200, "GET groups/%2F/readers", `"client_id":"till"`, `"type":"classic"`)
	for range a.nodes { // only one of them is the coordinator
		a.soonSays("GET groups/%2F/readers", `"state":"Stable"`, `"partitions":{"events":[0,1]}`)
	}
	a.says(200, "GET groups?page=1&sort=lag", `"members":1`, `"topics":["events"]`)
	a.says(200, "PATCH groups/%2F/readers?setting=consumer.assignment.interval.ms=1", `"consumer.assignment.interval.ms":"1"`)
	a.says(200, "PATCH groups/%2F/readers?reset=consumer.assignment.interval.ms", `"settings":{}`)
	a.says(200, "GET groups/%2F/readers/history", `"step_ms":5000`)
	a.says(409, "DELETE groups/%2F/readers", "till")
	member.Close()
	a.soonSays("GET groups/%2F", `"members":0`)
	// Only one of the nodes coordinates the group. The calls of a round are no multiple of the nodes.
	for range len(a.nodes) + 1 {
		a.says(200, "POST groups/%2F/readers/reset/events?to=0")
		a.says(204, "DELETE groups/%2F/readers")
		a.says(404, "DELETE groups/%2F/readers")
		a.says(200, "GET groups/%2F?page=1", `"total_count":0`)
	}

	sharer := client.Kafka(t, b, anyNode, kgo.ShareGroup("sharers"), kgo.ConsumeTopics("events"))
	a.soonSays("POST groups/%2F/sharers/redrive/events?count=1&include=retrying", `"redriven":0`)
	sharer.Close()
	a.soonSays("GET groups/%2F/sharers", `"members":[]`)
	a.says(204, "DELETE groups/%2F/sharers")
}

func apiMendsDeadLetters(t *testing.T, a apiClient, b *harness.Broker) {
	const dead = "topics/%2F/dead/"
	conn := client.DialAMQP(t, b)
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "dead", deletesAtAck)
	client.PublishConfirmed(t, conn, "dead", "no letter")
	for i, queue := range []string{"jobs", "mail"} {
		client.Declare(t, ch, queue, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-length": 2})
		client.PublishConfirmed(t, conn, queue, queue+" 1", queue+" 2", queue+" 3")
		client.AwaitAppended(t, b, "dead", int64(3*i+2))
		must(t, client.Get(t, ch, queue).Reject(false))
		must(t, client.Get(t, ch, queue).Reject(false))
		client.AwaitAppended(t, b, "dead", int64(3*i+4))
	}
	a.says(200, "GET dead-letters/%2F", `"queues":[{"name":"dead","ready":7}],"done":true`)
	a.says(200, "GET dead-letters/%2F?scan=1", `"done":false,"next":"dead"`)
	a.says(200, "GET dead-letters/%2F?next=dead", `"queues":[]`)
	a.says(200, "GET "+dead+"dead-letters", `"queue":"jobs","reason":"rejected","messages":2,"deaths_max":1`, `"reason":"maxlen","messages":1`, `"others":1`)
	a.says(200, "GET "+dead+"dead-letters?next=5&scan=1", `"queue":"mail","reason":"rejected","messages":1`, `"remaining":1`)
	a.says(200, "GET "+dead+"messages?origin=mail&reason=maxlen", `"body":"mail 1"`, `"death":{"queue":"mail","reason":"maxlen","count":1`)

	a.says(200, "POST "+dead+"redrive?offset=3", `"moved":1`)
	a.says(409, "POST "+dead+"redrive?offset=3", "does not exist")
	a.says(400, "POST "+dead+"redrive?partition=0", "'offset' is missing")
	a.says(200, "POST "+dead+"redrive?reason=maxlen", `"moved":2,"no_origin":1,"other_origin":3`)
	a.says(200, "DELETE "+dead+"dead-letters?origin=mail&count=1", `"dropped":1`)
	client.ExpectFields(t, "no letter,jobs 2,mail 3|jobs 3,jobs 1", a.collect("GET "+dead+"messages?count=9"), a.collect("GET topics/%2F/jobs/messages?count=9"))
	a.says(200, "DELETE "+dead+"dead-letters", `"dropped":2`)
	a.says(200, "GET dead-letters/%2F", `"queues":[]`) // a redriven job has not failed again
}

func apiListsDelayed(t *testing.T, a apiClient, b *harness.Broker) {
	conn := client.DialAMQP(t, b)
	client.DeclareDelayed(t, client.OpenChannel(t, conn), "reminders")
	for body, hours := range map[string]int{"third": 100, "first": 1, "fourth": 101} {
		publishVia(t, conn, "later", "reminders", amqp.Table{"x-delay": hours * 3_600_000}, 1, []string{body})
	}
	client.Produce(t, client.Kafka(t, b), &kgo.Record{Topic: "reminders", Value: []byte("second"), Headers: []kgo.RecordHeader{{Key: "x-delay", Value: []byte("7200000")}}})
	await(t, "the scheduler to sort the messages", func() error {
		return client.ExpectText(a.collect("GET delayed/%2F?count=3"), "first,second,third")
	})
	a.soonSays("GET delayed/%2F?count=1", `"held_by":"later","exchange":"later","routing_key":"reminders"`, `"more":true`)
	a.soonSays("GET delayed/%2F", `"topic":"reminders"`, `"more":false`)
	from := strconv.FormatInt(time.Now().Add(100*time.Hour+30*time.Minute).UnixMilli(), 10)
	await(t, "only the last message", func() error { return client.ExpectText("["+a.collect("GET delayed/%2F?from_ms="+from)+"]", "[fourth]") })
	a.says(400, "DELETE exchanges/%2F/later/delayed", "while it exists")
	a.says(200, "DELETE exchanges/%2F/absent/delayed", `"dropped":0`)
}

func apiTriesRoutes(t *testing.T, a apiClient, b *harness.Broker) {
	ch := client.OpenChannel(t, client.DialAMQP(t, b))
	must(t, ch.ExchangeDeclare("shop", "topic", true, false, false, false, amqp.Table{"alternate-exchange": "amq.fanout"}))
	must(t, ch.QueueBind("jobs", "order.*", "shop", false, nil))
	must(t, ch.QueueBind("jobs", "refund.*", "shop", false, nil))
	must(t, ch.ExchangeBind("amq.match", "order.#", "shop", false, nil))
	must(t, ch.QueueBind("mail", "", "amq.match", false, amqp.Table{"region": "eu"}))
	must(t, ch.QueueBind("dead", "", "amq.fanout", false, nil))
	const shop = "GET exchanges/%2F/shop/route?routing_key="
	answer := a.says(200, shop+"order.new&headers="+url.QueryEscape(`{"region":"eu"}`),
		`"queues":["jobs","mail"]`, `"exchanges":["shop","amq.match"]`, `"routing_key":"order.*"`, `"routing_key":"order.#"`, `"region":"eu"`)
	if strings.Contains(answer, "refund") {
		t.Errorf("a binding that does not match is shown: %s", answer)
	}
	a.says(200, shop+"order.new", `"queues":["jobs"]`)
	a.says(200, shop, `"queues":["dead"]`, `"alternates":[{"destination":"amq.fanout","source":"shop"}]`)
	a.says(200, "GET exchanges/%2F/amq.default/route?routing_key=mail", `"queues":["mail"]`)
	a.says(200, "GET exchanges/%2F/later/route?headers="+url.QueryEscape(`{"x-delay":5}`), `"delayed_by":["later"]`)
	a.says(400, shop+"a&headers=region", "JSON object")
	a.says(404, "GET exchanges/%2F/absent/route")
	const pairing = " exchanges/%2F/shop/pairing"
	a.says(409, "PUT"+pairing+"?topic-per=exchange", "no Kafka record would match")
	a.says(200, "PUT"+pairing+"?topic-per=exchange&setting=route.key=key", `"created":["shop"]`, "alternate exchange")
	a.soonSays("GET"+pairing, `"routed":true`, `"bound":true`, `"queues":["jobs"]`)
	a.says(200, "GET plan", "exchange shop is paired")
	a.says(200, "GET plan/%2F", `"group":"jobs"`)
	a.says(200, "DELETE"+pairing, `"topics":["shop"]`)
	a.says(200, "DELETE topics/%2F/shop")
	if n := client.Ready(t, ch, "jobs"); n != 2 {
		t.Errorf("the trials have left %d messages", n)
	}
}

// resumeSession connects a persistent session that has a will, and reports whether it was resumed.
func resumeSession(t *testing.T, b *harness.Broker, id string) (c *paho.Client, resumed bool) {
	conn, err := net.Dial("tcp", b.MQTT)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	c = paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute})
	ack, err := c.Connect(t.Context(), &paho.Connect{
		ClientID: id, Username: "guest", UsernameFlag: true, Password: []byte("guest"), PasswordFlag: true,
		Properties:  &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))},
		WillMessage: &paho.WillMessage{Topic: "sensors/will", Payload: []byte("gone")},
	})
	must(t, err)
	_, err = c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "sensors/#", QoS: 1}}})
	must(t, err)
	return c, ack.SessionPresent
}

func apiManagesMQTT(t *testing.T, a apiClient, b *harness.Broker) {
	away, _ := resumeSession(t, b, "away/1")
	must(t, away.Disconnect(&paho.Disconnect{}))
	a.soonSays("GET sessions/%2F/away%2F1", `"connected":false`, `"expires_ms":`, `"subscriptions":[{"filter":"sensors/#","qos":1}]`)
	watcher := client.DialPaho(t, b, "sensors/will")
	for _, name := range []string{"sensors/1/temp", "sensors/2/temp", "doors/1"} {
		watcher.Send(&paho.Publish{
			Topic: name, Payload: slices.Repeat([]byte("21 "), 2000), QoS: 1, Retain: true, Properties: &paho.PublishProperties{ContentType: "text/plain"},
		})
	}
	a.says(200, "GET topics/%2F/sensors/offsets", `"sessions":[{"client_id":"away/1","share":"","connected":false,"offset":0,"lag":2}]`)
	a.says(200, "GET sessions/%2F/away%2F1", `"backlog":{"records":2,"topics":[{"lag":2,"topic":"sensors"}]}`)
	a.says(200, "GET exchanges/%2F/amq.topic/route?routing_key=sensors.3", `"mqtt_subscribers":true`)
	a.says(200, "GET retained/%2F?page=1&filter=sensors/%2B/temp", `"total_count":2`, `"body_bytes":6000`, `"content_type":"text/plain"`)
	a.says(400, "GET retained/%2F?filter=a%23")
	a.says(204, "DELETE retained/%2F/sensors%2F2%2Ftemp")
	a.says(404, "GET retained/%2F/sensors%2F2%2Ftemp")
	a.says(404, "DELETE retained/%2F/sensors%2F2%2Ftemp")
	a.says(200, "GET retained/%2F/doors%2F1", `"qos":1`)

	for range a.nodes {
		here, resumed := resumeSession(t, b, "here")
		if resumed {
			t.Fatal("a deleted session was resumed")
		}
		a.says(200, "GET sessions?page=1&name=here", `"connected":true`, `"has_will":true`, `"user":"guest"`)
		a.says(204, "DELETE sessions/%2F/here")
		client.Arrival(t, here.Done())
	}
	watcher.Send(&paho.Publish{Topic: "sensors/will", Payload: []byte("no will before this")})
	watcher.Expect("sensors/will|no will before this|0||||[]|false")
	a.says(404, "DELETE sessions/%2F/here")
	a.says(404, "GET sessions/%2F/away%2F1%00f")
}

func apiKeepsToRights(t *testing.T, a apiClient, b *harness.Broker) {
	admin.LoginSays(t, b, "user add app -tags management", 0)
	admin.LoginSays(t, b, "permission set app ^mail$ ^mail$ ^mail$", 0)
	admin.LoginSays(t, b, "user add watcher -tags monitoring", 0)
	app, watcher := a.as("app"), a.as("watcher")
	await(t, "all nodes to know the users", func() error {
		return client.ExpectText(admin.CallAPI(t, a.nodes[1].HTTP, "GET users", ``)+admin.CallAPI(t, a.nodes[2].HTTP, "GET users", ``), "watcher")
	})
	for _, route := range []string{"messages", "messages/0/2", "tail", "ready", "dead-letters"} {
		app.says(401, "GET topics/%2F/jobs/"+route)
		watcher.says(401, "GET topics/%2F/jobs/"+route)
	}
	for _, route := range []string{"delayed/%2F", "dead-letters/%2F", "retained/%2F", "retained/%2F/doors%2F1"} {
		watcher.says(401, "GET "+route)
	}
	watcher.says(200, "GET topics/%2F/sensors/offsets", "away/1")
	watcher.says(200, "GET sessions/%2F", "away/1")

	died := amqp.Table{"x-death": []any{amqp.Table{"queue": "elsewhere", "reason": "rejected", "count": int64(1)}}}
	for _, queue := range []string{"dead", "mail"} {
		publishVia(t, client.DialAMQP(t, b), "", queue, died, 1, []string{"letter"})
	}
	a.soonSays("GET dead-letters/%2F", `"queues":[{"name":"dead","ready":2},{"name":"mail","ready":2}]`)
	app.soonSays("GET dead-letters/%2F", `"queues":[{"name":"mail","ready":2}]`)
	app.says(200, "GET delayed/%2F", `"messages":[]`)
	app.says(200, "GET retained/%2F?page=1", `"total_count":0`)
	app.says(404, "GET retained/%2F/doors%2F1")
	app.says(200, "GET sessions?page=1", `"total_count":0`)
	app.says(404, "GET sessions/%2F/away%2F1")
	app.says(401, "DELETE sessions/%2F/away%2F1")
	app.says(200, "GET topics/%2F/sensors/offsets", `"sessions":[]`)
	app.says(401, "POST topics/%2F/mail/redrive?offset=3")
}

// The node has no http.secret, so the commands log in as guest.
func commandsUseTheAPI(t *testing.T, _ apiClient, b *harness.Broker) {
	for _, c := range [][2]string{
		{"topic create a/b retention.ms=1000 -partitions 2", "2 partitions"}, {"topic set a/b -reset retention.ms", "changed"},
		{"topic bind a/b amq.direct", "bound"}, {"topic show a/b", `amq.direct with key ""`}, {"topic unbind a/b amq.direct", "unbound"},
		{"topic list -json", `{"topics":[{"ack_policy":"retain","kind":"topic","name":"a/b",`}, {"topic delete a/b", "deleted"},
		{"topic tail events -from earliest -count 1 -bytes 1", "key"},
		{"group reset g events -to 1", "0 - 1 2"}, {"group list", "g 0 4"}, {"group show g", "events 1 1 3 2"}, {"group delete g", "deleted"},
		{"queue peek jobs", "2 shown"}, {"queue drop-letters jobs -origin jobs -reason maxlen", "dropped 1 dead letter"},
		{"queue redrive jobs -origin mail", "moved 0"}, {"queue drop dead 0", "dropped"}, {"queue replay orders 3", "ready again"},
		{"queue pause jobs", "is paused"}, {"queue resume jobs", "not paused"}, {"move jobs -to-group g", "is moved"},
	} {
		admin.LoginSays(t, b, c[0], 0, c[1])
	}
	admin.LoginSays(t, b, "topic list -vhost absent", 1, "no vhost 'absent'")
}

func apiFreesTheDisk(t *testing.T, a apiClient, b *harness.Broker) {
	conn, body := client.DialAMQP(t, b), strings.Repeat("x", 100<<10)
	client.Declare(t, client.OpenChannel(t, conn), "ballast", nil)
	client.PublishConfirmed(t, conn, "ballast", body, body, body)
	a.soonSays("GET disk?count=1", `"name":"n1"`, `"name":"n2"`, `"name":"n3"`, `"replicated_log":`,
		`"topics":[{"vhost":"/","name":"ballast","kind":"queue","ack_policy":"delete","records":3,`)
	await(t, "the answers of all nodes", func() error {
		return admin.CheckLogin(t, b, "disk -count 1", 0, "ok ok ok", "dead bytes", "3 / ballast queue delete", "further topics")
	})
	a.as("watcher").says(200, "GET disk")
	a.as("app").says(401, "GET disk")
	a.as("app").says(401, "POST topics/%2F/ballast/purge")
	a.as("watcher").says(401, "POST topics/%2F/ballast/purge")

	admin.LoginSays(t, b, "queue purge ballast", 0, "purged 3 messages")
	if answer := a.says(200, "POST topics/%2F/ballast/purge", `"purged":0`); strings.Contains(answer, "warnings") {
		t.Errorf("a purge that frees the disk answers %s", answer)
	}
	a.says(200, "POST topics/%2F/orders/purge", "ack.policy=retain keeps purged messages on disk")
	a.says(200, "GET topics/%2F/ballast/history", `"step_ms":5000`)
}

func apiImportsUsers(_ *testing.T, a apiClient, _ *harness.Broker) {
	a.says(200, "GET unserved-vhosts", "[]")
	a.with(`{"tags":["monitoring"]}`).says(204, "PATCH users/app")
	a.says(201, "PUT write-rights/%2F/app/a%20b")
	a.says(200, "GET write-rights", `"queue":"a b"`)
	a.says(200, "GET users/app/write-rights", `"queue":"a b"`)
	a.says(204, "DELETE write-rights/%2F/app/a%20b")
	a.says(201, "PUT read-rights/%2F/app/topic/a%20b")
	a.says(200, "GET read-rights", `"name":"a b"`)
	a.says(200, "GET grants?user=app", `"name":"a b","operation":"Read","revocable":true`)
	a.says(200, "GET matches/%2F?pattern=topic$", `"exchanges":{"count":1,"names":["amq.topic"]}`)
	a.says(200, "DELETE read-rights/%2F/app/topic/a%20b?dry-run=true", `"dry_run":true`)
	a.says(204, "DELETE read-rights/%2F/app/topic/a%20b")
	a.with("device:$6$c2FsdA==$"+strings.Repeat("A", 86)+"==\n").says(200, "POST mosquitto-users", `"imported":1`)
	a.with("user device\ntopic read a/#\n").says(200, "PUT mosquitto-acl/%2F", `"imported":1`)
	a.says(200, "GET mosquitto-acl/%2F", "a/#")
	a.says(204, "DELETE mosquitto-acl/%2F")
}

// apiImportsTopics is a step of TestOwnAPIAnswersAsDescribedOnAnyNode.
func apiImportsTopics(_ *testing.T, a apiClient, _ *harness.Broker) {
	const in = "POST imports/%2F/"
	a.with(`{"name":"old","source":"s","partitions":1}`).says(200, in+"topic", `"finished":false`)
	a.with(`[{"topic":"old","to":5000000000}]`).says(204, in+"records")
	atOffset := string(binary.AppendUvarint(nil, 5_000_000_002))
	a.with(`{"queue":"old","from":5000000000}`+"\n"+atOffset+"\x00\x00\x02\x00\x00\x01a").says(200, in+"messages", `"messages":1`)
	a.with(`[{"group":"g","topic":"old","offsets":[{"offset":5000000001}]}]`).says(200, in+"offsets")
	a.says(200, "GET imports/%2F", `"ends":[5000000003],"records":1`)
	a.with(`{"name":"old"}`).says(200, in+"finish", `"finished":true`)
	a.with(`{"name":"k","source":"Kafka cluster c","partitions":1}`).says(200, in+"topic")
	a.with(`{"name":"k"}`).says(200, in+"finish")
	a.with(`[{"topic":"k","producer":7}]`).says(204, in+"back-positions")
	a.with(`[{"topic":"k","producer":8}]`).says(204, in+"back-positions")
	a.says(200, "GET imports/%2F", `"back":[{"producer":7,`)
	a.with(`{"reads":[{"topic":"k","partition":1}]}`).says(200, in+"back-records", "has no partition 1")
	a.says(200, in+"back-groups", `"offset":5000000001`)
	a.with(`{"name":"k"}`).says(200, in+"reopen", `"done":false`)
	a.with(`{"name":"k"}`).says(200, in+"reopen", `"done":true`)
	a.says(200, "GET imports/%2F/topology", `"name":"amq.topic"`)
	a.with(`{"source":"old","items":["i"]}`).says(204, in+"agreed")
	a.with(`{"source":"another"}`).says(400, in+"agreed", "joined with another broker")
	a.says(200, "GET imports/%2F/agreed", `"items":["i"]`)
	a.with(`{"kind":"rabbitmq","source":"old:15672","rows":[{"kind":"queue","name":"q","flow":"here"}]}`).says(204, in+"report")
	a.soonSays("GET moves", `"flow":"here"`, `"late":false`)
	a.says(200, "GET kafka-access?vhost=%2F")
	a.says(204, "DELETE moves/%2F")
	a.says(200, "GET imports/%2F/agreed", `"source":""`)
	a.with(`[]`).says(200, in+"acls")
	a.with(`[{"Topic":"Iw==","Payload":"YQ=="}]`).says(200, in+"retained", "is left out")
}
