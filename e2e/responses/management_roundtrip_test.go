package responses

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
)

// managed is an object that a tool such as Terraform writes, and replaces if it reads other values.
type managed struct {
	request, body string
	path, fields  string // what is read back, if it differs from the request
}

func managedQueue(name, arguments string) managed {
	return managed{request: "PUT queues/%2F/" + name, body: `{"durable":true,"auto_delete":false,"arguments":{` + arguments + `}}`}
}

// managedObjects has each kind of object. RabbitMQ passes the same checks.
var managedObjects = []managed{
	{request: "PUT vhosts/shop", body: `{"description":"The shop","tags":["a","b"],"default_queue_type":"quorum","tracing":false}`},
	{request: "PUT permissions/shop/guest", body: `{"configure":".*","write":".*","read":".*"}`},
	{request: "PUT users/ann", body: `{"password":"secret","tags":"management,policymaker"}`, fields: `{"tags":["management","policymaker"]}`},
	{request: "PUT permissions/shop/ann", body: `{"configure":"^ann\\.","write":"","read":".*"}`},
	{request: "PUT topic-permissions/shop/ann", body: `{"exchange":"amq.topic","write":"^{username}","read":".*"}`},
	{"PUT vhost-limits/shop/max-queues", `{"value":7}`, "vhost-limits/shop", `{"value":{"max-queues":7}}`},
	{"PUT user-limits/ann/max-connections", `{"value":3}`, "user-limits/ann", `{"value":{"max-connections":3}}`},
	{request: "PUT policies/%2F/tf", body: `{"pattern":"^tf-","apply-to":"classic_queues","priority":3,"definition":{"max-length":50,"overflow":"reject-publish"}}`},
	{request: "PUT operator-policies/%2F/tf", body: `{"pattern":"^tf-","apply-to":"queues","priority":1,"definition":{"max-length-bytes":900000}}`},
	{request: "PUT global-parameters/owner", body: `{"value":{"team":"shop"}}`},
	{request: "PUT exchanges/%2F/tf-in", body: `{"type":"topic","durable":true,"auto_delete":false,"internal":false,"arguments":{"alternate-exchange":"tf-out"}}`},
	{request: "PUT exchanges/%2F/tf-out", body: `{"type":"headers","durable":true,"auto_delete":true,"internal":true,"arguments":{}}`},
	managedQueue("tf-classic", `"x-queue-type":"classic","x-max-priority":3,"x-message-ttl":86400000,"x-expires":172800000,"x-max-length":90,
		"x-max-length-bytes":5000000000,"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead","x-queue-mode":"lazy","team":{"of":[1,"two"]}`),
	managedQueue("tf-quorum", `"x-queue-type":"quorum","x-delivery-limit":5,"x-single-active-consumer":true,"x-overflow":"reject-publish",
		"x-dead-letter-exchange":"tf-in","x-dead-letter-strategy":"at-least-once","x-quorum-initial-group-size":3,"x-consumer-timeout":600000`),
	managedQueue("tf-stream", `"x-queue-type":"stream","x-max-age":"7D","x-max-length-bytes":1000000,"x-stream-max-segment-size-bytes":50000`),
	{request: "PUT queues/shop/jobs", body: `{"durable":true}`, fields: `{"type":"quorum","arguments":{"x-queue-type":"quorum"}}`},
	{request: "POST bindings/%2F/e/tf-in/e/tf-out", body: `{"routing_key":"a.#","arguments":{}}`},
	{request: "POST bindings/%2F/e/tf-out/q/tf-quorum", body: `{"routing_key":"","arguments":{"x-match":"any","size":2}}`},
	{request: "PUT parameters/federation-upstream/shop/old", body: `{"value":{"uri":"amqp://127.0.0.1:1","ack-mode":"on-confirm","max-hops":1,"expires":60000}}`},
	{request: "PUT parameters/shovel/shop/copy", body: `{"value":{"src-protocol":"amqp091","src-uri":"amqp:///shop","src-queue":"jobs",
		"dest-protocol":"amqp091","dest-uri":"amqp:///shop","dest-exchange":"amq.fanout","ack-mode":"on-confirm","reconnect-delay":5}}`},
}

func applyManaged(t *testing.T, api string, objects ...managed) {
	t.Helper()
	for _, o := range objects {
		admin.CallAPI(t, api, o.request, o.body)
	}
}

// expectManaged does not retry, because a tool acts on the first response.
func expectManaged(t *testing.T, when, api string, objects ...managed) {
	t.Helper()
	for _, o := range objects {
		if o.path == "" {
			_, o.path, _ = strings.Cut(o.request, " ")
		}
		if o.fields == "" {
			o.fields = o.body
		}
		var want, got map[string]any
		must(t, json.Unmarshal([]byte(o.fields), &want))
		text := strings.Trim(admin.CallAPI(t, api, "GET "+o.path, ``), "[]\n") // some come in a list of one
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			t.Errorf("%s, %s is %q", when, o.path, text)
		}
		for field := range want {
			if !reflect.DeepEqual(got[field], want[field]) {
				t.Errorf("%s, %s has the %s %v, want %v", when, o.path, field, got[field], want[field])
			}
		}
	}
}

// checkManagementRoundTrip returns the objects that it has written.
func checkManagementRoundTrip(t *testing.T, address, api string) []managed {
	conn, err := client.ConnectAMQP(address)
	must(t, err)
	defer conn.Close()
	ch := client.OpenChannel(t, conn)
	client.Declare(t, ch, "tf-late", nil)
	objects := append([]managed{managedQueue("tf-late", `"x-queue-type":"classic"`)}, managedObjects...)
	for _, when := range []string{"after the first apply", "after the second apply"} {
		applyManaged(t, api, objects...)
		expectManaged(t, when, api, objects...)
	}
	must(t, ch.Publish("", "tf-quorum", false, false, amqp.Publishing{Priority: 9}))
	client.Declare(t, ch, "tf-late", amqp.Table{"team": "other"})
	expectManaged(t, "after use by AMQP", api, objects...)
	return objects
}

func TestManagedObjectsAreReadBackAsWritten(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			sim.Test(t)
			var nodes []*harness.Broker
			if size == 1 {
				nodes = append(nodes, harness.Start(t, harness.Options{Alone: true, Env: harness.AnonymousLocal()}))
			} else {
				nodes = harness.StartCluster(t, harness.ClusterOptions{Nodes: size, Env: harness.AnonymousLocal()}).Nodes
			}
			b, other := nodes[0], nodes[size-1]
			objects := checkManagementRoundTrip(t, b.AMQP, b.HTTP)
			for _, kind := range []string{"classic", "stream"} {
				client.CreateTopic(t, b, "kafka-"+kind, 1)
				q := managedQueue("kafka-"+kind, `"x-queue-type":"`+kind+`","team":"shop"`)
				applyManaged(t, b.HTTP, q, q)
				objects = append(objects, q, managed{request: q.request, fields: `{"type":"` + kind + `"}`})
				client.Produce(t, client.Kafka(t, b), client.Record("kafka-"+kind, 0, "one"), client.Record("tf-"+kind, 0, "one"))
			}
			client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "kafka-classic", amqp.Table{"x-queue-type": "stream"})
			expectManaged(t, "after use by Kafka", other.HTTP, objects...)

			imported := harness.Start(t, harness.Options{Alone: true})
			admin.CallAPI(t, imported.HTTP, "POST definitions", admin.CallAPI(t, b.HTTP, "GET definitions", ``))
			expectManaged(t, "after an import", imported.HTTP, objects[:len(managedObjects)+1]...)

			if size > 1 {
				must(t, admin.AwaitTolerance(1, nodes...))
			}
			must(t, b.Kill())
			if size == 1 {
				must(t, b.Start())
			}
			expectManaged(t, "after a crash", other.HTTP, objects...)
		})
	}
}

func expectRefusedDeclaration(t *testing.T, b *harness.Broker, arguments string) {
	t.Helper()
	body := strings.NewReader(managedQueue("orders", arguments).body)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://guest:guest@"+b.HTTP+"/api/queues/%2F/orders", body)
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	must(t, err)
	res.Body.Close()
	if res.StatusCode != http.StatusBadRequest {
		t.Errorf("a declaration with %s gets the status %d", arguments, res.StatusCode)
	}
}

func TestADeclarationOfATopicIsRefusedIfItCannotBeReadBack(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	const stream, classic = `"x-queue-type":"stream"`, `"x-queue-type":"classic"`
	client.CreateTopic(t, b, "orders", 1) // it outlasts the deletions of its queue
	for _, order := range [][2]string{{stream, classic}, {"", stream}, {"", classic}} {
		expectRefusedDeclaration(t, b, `"x-consumer-timeout":1000`)
		first := managedQueue("orders", order[0])
		applyManaged(t, b.HTTP, first)
		expectRefusedDeclaration(t, b, order[1])
		expectManaged(t, "after the refusal", b.HTTP, first)
		admin.CallAPI(t, b.HTTP, "DELETE queues/%2F/orders", ``)
	}
}

func TestAnAdoptionKeepsTheManagedDeclaration(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	b := harness.Start(t, harness.Options{Alone: true})
	client.CreateTopic(t, b, "orders", 1)
	declared := managedQueue("orders", "")
	applyManaged(t, b.HTTP, declared)
	admin.LoginSays(t, b, "group reset billing orders -to 0", 0)
	admin.LoginSays(t, b, "move orders -from-group billing", 0)
	client.Declare(t, client.OpenChannel(t, client.DialAMQP(t, b)), "orders", amqp.Table{"x-queue-type": "quorum"})
	expectRefusedDeclaration(t, b, `"x-queue-type":"quorum"`)
	expectManaged(t, "after the adoption", b.HTTP, declared, managed{request: declared.request, fields: `{"type":"quorum"}`})
}
