package rabbitmq

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func TestProbesFollowReadinessAndTheConnectionLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		unready                error
		full                   bool
		service, limit, serves int
	}{{nil, false, 200, 200, 200}, {errors.New("draining"), false, 503, 200, 503}, {nil, true, 200, 503, 503}} {
		f := newFixture(t)
		f.Cluster.Ready, f.Cluster.IsFull = func() error { return c.unready }, func() bool { return c.full }
		f.want(c.service, "GET healthchecks/node", ``, `"status"`)
		f.want(c.service, "GET health/checks/is-in-service", ``)
		f.want(c.limit, "GET health/checks/below-node-connection-limit", ``)
		f.want(c.serves, "GET health/checks/ready-to-serve-clients", ``)
	}
}

func TestAVhostSumsTheCountersOfItsQueues(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	f.want(201, "PUT vhosts/idle", ``)
	f.want(201, "PUT queues/%2F/a", ``)
	f.want(201, "PUT queues/%2F/b", ``)
	step()
	f.publishTo("amq.default", "a", 4)
	f.publishTo("amq.default", "b", 6)
	f.want(200, "POST queues/%2F/a/get", `{"count":3,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	step()
	f.want(200, "GET vhosts/%2F", ``, `"publish":10,"publish_details":{"rate":2}`, `"deliver_get":3,`)
	f.want(200, "GET vhosts/idle", ``, `"publish":0,`)
}

func TestAQueueHasTheFieldsThatAgentsCollect(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/q", ``)
	f.want(200, "GET queues/%2F/q", ``, `"head_message_timestamp":null`, `"message_bytes_ready":0`, `"consumer_utilisation":0`)
	for _, seconds := range []string{"1700000001", "1700000002", "1700000003", "1700000004"} {
		f.want(200, "POST exchanges/%2F/amq.default/publish",
			`{"routing_key":"q","payload":"body","payload_encoding":"string","properties":{"timestamp":`+seconds+`}}`)
	}
	f.want(200, "POST queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	q, err := f.Queues.Find("/", "q", "")
	if err != nil {
		t.Fatal(err)
	}
	h := f.Queues.NewHolder("test", func(*queue.Queue, *queue.Consumer) {})
	defer h.Close(t.Context(), queue.Undelivered) // the log is thrown away
	if _, ok, err := q.Get(t.Context(), h, false, func(*queue.Delivery) {}); !ok {
		t.Fatal("no message to hold:", err)
	}
	f.want(200, "GET queues?columns=head_message_timestamp", ``, `"head_message_timestamp":1700000002`)
	var got struct {
		All   int64 `json:"message_bytes"`
		Ready int64 `json:"message_bytes_ready"`
		Held  int64 `json:"message_bytes_unacknowledged"`
	}
	err = json.Unmarshal([]byte(f.want(200, "GET queues/%2F/q", ``)), &got)
	if err != nil || got.All == 0 || got.Ready != 2*got.All/3 || got.Held != got.All/3 {
		t.Errorf("two ready messages and a held one have %+v bytes (%v)", got, err)
	}
}

func TestAProtectedVhostIsNotDeleted(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(404, "POST vhosts/v/deletion/protection", ``)
	f.want(201, "PUT vhosts/v", `{"protected_from_deletion":true}`)
	f.want(412, "DELETE vhosts/v", ``, "precondition_failed")
	f.want(204, "DELETE vhosts/v/deletion/protection", ``)
	f.want(200, "GET vhosts/v", ``, `"protected_from_deletion":false`)
	f.want(204, "POST vhosts/v/deletion/protection", ``)
	f.want(412, "DELETE vhosts/v", ``)
	f.want(204, "PUT vhosts/v", `{"protected_from_deletion":false}`)
	f.want(204, "DELETE vhosts/v", ``)
}

func TestALocalRandomExchangeRoutesToOneQueue(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT exchanges/%2F/x", `{"type":"x-local-random"}`)
	for _, name := range []string{"a", "b"} {
		f.want(201, "PUT queues/%2F/"+name, ``)
		f.want(201, "POST bindings/%2F/e/x/q/"+name, `{}`)
	}
	f.publishTo("x", "any", 5)
	f.want(200, "GET vhosts/%2F", ``, `"messages":5,`)
}

func TestEntriesAreLeftOnlyOnRequest(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const file = `{"queues": [{"vhost": "/", "name": "odd", "arguments": {"x-message-ttl": "soon"}}, {"vhost": "/", "name": "fine"}],
"bindings": [{"vhost": "/", "source": "amq.direct", "destination": "odd", "destination_type": "queue"},
	{"vhost": "/", "source": "missing", "destination": "fine", "destination_type": "queue"}]}`
	f.want(400, "POST definitions", file)
	f.want(400, "POST definitions?leave=unserved", file)
	f.want(400, "POST definitions?leave=any", `{"permissions": [{"vhost": "/", "user": "nobody"}]}`)
	f.want(404, "GET queues/%2F/fine", ``)
	f.want(200, "POST definitions?leave=any", file, `"object":"queue 'odd' in vhost '/'"`, "from 'missing' to 'fine'")
	f.want(200, "GET queues/%2F/fine", ``)
	f.want(404, "GET queues/%2F/odd", ``)

	const reserved = `{"queues": [{"vhost": "/", "name": "__claims"}],
"bindings": [{"vhost": "/", "source": "amq.direct", "destination": "__claims", "destination_type": "queue"}]}`
	f.want(200, "POST definitions?leave=unserved", reserved, `"object":"queue '__claims' in vhost '/'"`)
	f.want(200, "POST definitions", reserved, "was NOT created")
}

func TestAnImportIsHeldUpByADenyOnlyIfItsUserCannotDeleteACLs(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	deny := func(kind access.Kind, name string) {
		acl := access.ACL{Vhost: "/", Principal: access.Everyone, Host: "*", Kind: kind, Name: name, Operation: access.OperationAll, Deny: true}
		if err := f.Table.AddACLs(t.Context(), "guest", []access.ACL{acl}); err != nil {
			t.Fatal(err)
		}
	}
	deny(access.KindTopic, "t")
	f.want(200, imports+"topic", `{"name":"t","source":"a","partitions":1}`)
	f.want(204, imports+"records", pieceOf(t, 0, 1, []int64{0}))
	deny(access.KindCluster, access.ClusterName)
	f.want(401, imports+"records", pieceOf(t, 1, 2, []int64{1}))
}

// fullSink is a consumer that has no room.
type fullSink struct{ queue.Sink }

func (fullSink) Reserve(int) int  { return 0 }
func (fullSink) Release(int)      {}
func (fullSink) Cancelled(string) {}

func TestConsumerUtilisationIsAShareOfTheRecentTime(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	step := f.stopClock()
	after := func(steps int, want string) {
		t.Helper()
		for range steps {
			step()
		}
		f.want(200, "GET queues/%2F/q", ``, `"consumer_utilisation":`+want+",", `"consumer_capacity":`+want+",")
	}
	f.want(201, "PUT queues/%2F/q", ``)
	after(5, "0")
	q, err := f.Queues.Find("/", "q", "")
	if err != nil {
		t.Fatal(err)
	}
	h := f.Queues.NewHolder("test", func(*queue.Queue, *queue.Consumer) {})
	defer h.Close(t.Context(), queue.Undelivered) // the log is thrown away
	if _, err := q.Consume(t.Context(), queue.Subscription{Holder: h, Sink: fullSink{}}); err != nil {
		t.Fatal(err)
	}
	after(3, "1")
	f.publishTo("amq.default", "q", 1)
	after(0, "0.75")
	after(8, "0.25")
	after(3, "0")
}
