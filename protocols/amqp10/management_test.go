package amqp10

import (
	"reflect"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

type entries = map[string]any

// managing is a pair of links to the management node.
type managing struct {
	b        *broker
	requests *amqp.Sender
	replies  *amqp.Receiver
	id       uint64
}

func (b *broker) managing(c *amqp.Conn, credit int32) *managing {
	b.t.Helper()
	s, m, paired := b.begin(c), &managing{b: b}, entries{"paired": true}
	var err error
	m.requests, err = s.NewSender(b.ctx, managementAddress, &amqp.SenderOptions{Name: "pair", Properties: paired})
	b.check(err)
	m.replies, err = s.NewReceiver(b.ctx, managementAddress, &amqp.ReceiverOptions{Name: "pair", Properties: paired, Credit: credit})
	b.check(err)
	return m
}

func (m *managing) send(method, path string, body any) error {
	m.id++
	request := &amqp.Message{Properties: &amqp.MessageProperties{MessageID: m.id, To: &path, Subject: &method, ReplyTo: new("$me")}, Value: body}
	return m.requests.Send(m.b.ctx, request, nil)
}

// ask returns the body of a reply, which must have this status.
func (m *managing) ask(method, path string, body any, status string) any {
	m.b.t.Helper()
	m.b.check(m.send(method, path, body))
	reply, err := m.replies.Receive(m.b.ctx, nil)
	m.b.check(err)
	if p := reply.Properties; *p.Subject != status || p.CorrelationID != m.id {
		m.b.t.Fatalf("%s %s: reply %v is %s %v, want %s", method, path, p.CorrelationID, *p.Subject, reply.Value, status)
	}
	return reply.Value
}

func TestQueuesAreManagedOverLinks(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	m, path := b.managing(b.dial(), 2), "/queues/a%2Fb"
	arguments := entries{"x-queue-type": "quorum", "x-max-length": int64(9)}
	m.ask("GET", path, nil, "404")
	m.ask("PUT", path, entries{"arguments": arguments}, "201")
	m.ask("PUT", path, entries{"arguments": arguments, "durable": true}, "200")
	m.ask("PUT", path, entries{}, "409")
	m.ask("DELETE", path+"?if-empty=true", nil, "400")
	b.check(b.sender(b.session(), path).Send(b.ctx, amqp.NewMessage(nil), nil))
	want := entries{
		"name": "a/b", "vhost": "/", "type": "quorum", "durable": true, "auto_delete": false, "exclusive": false, "arguments": arguments,
		"message_count": uint64(1), "consumer_count": uint32(0), "leader": "n1", "replicas": []string{"n1"},
	}
	if got := m.ask("GET", path, nil, "200"); !reflect.DeepEqual(got, want) {
		t.Errorf("the queue is %v", got)
	}
	if got := m.ask("DELETE", path+"/messages", nil, "200"); got.(entries)["message_count"] != uint64(1) || b.count("a/b") != 0 {
		t.Errorf("the purge says %v", got)
	}
	m.ask("DELETE", path, nil, "200")
	m.ask("GET", path, nil, "404")

	m.ask("PUT", "/queues/mine", entries{"exclusive": true}, "201")
	other := b.managing(b.dial(), 1)
	other.ask("DELETE", "/queues/mine", nil, "400")
	other.ask("POST", "/bindings", entries{"source": "amq.fanout", "destination_queue": "mine"}, "400")
	for _, body := range []any{nil, entries{"durable": "yes"}, entries{"unknown": 1}, entries{"arguments": "none"}} {
		m.ask("PUT", "/queues/bad", body, "400")
	}
	m.ask("PUT", "/queues/", entries{}, "400")
	m.ask("GET", "/users/guest", nil, "400")
}

func TestBindingIsRemovedByItsLocation(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	m := b.managing(b.dial(), 1)
	m.ask("PUT", "/exchanges/x", entries{"type": "headers"}, "204")
	m.ask("PUT", "/exchanges/x", entries{"type": "topic"}, "409")
	for _, arguments := range []entries{{}, {"a": "1"}, {"a": "2"}} {
		m.ask("POST", "/bindings", entries{"source": "x", "destination_queue": "q", "binding_key": "a; b=/+", "arguments": arguments}, "204")
	}
	m.ask("POST", "/bindings", entries{"source": "x", "destination_exchange": "amq.topic"}, "204")
	m.ask("DELETE", "/bindings/src=x;dste=amq.topic;key=;args=", nil, "204")
	for _, found := range m.ask("GET", "/bindings?src=x&dstq=q&key=a%3B+b%3D%2F%2B", nil, "200").([]any) {
		if binding := found.(entries); !reflect.DeepEqual(binding["arguments"], entries{"a": "2"}) {
			m.ask("DELETE", binding["location"].(string), nil, "204")
		}
	}
	if left := b.router.BindingsFrom("/", "x"); len(left) != 1 || string(left[0].Arguments.Describe()["a"]) != `"2"` {
		t.Errorf("the bindings are %v", left)
	}
	m.ask("DELETE", "/exchanges/x", nil, "204")
	m.ask("DELETE", "/exchanges/amq.topic", nil, "403")
	m.ask("POST", "/bindings", entries{"source": "x", "destination_queue": "q"}, "404")
}

func TestManagementNeedsTheRights(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("theirs", nil)
	b.bind("amq.topic", "k", "theirs")
	b.permit("ann", "^ann", "^ann", "^ann")
	c := b.dialAs("ann")
	m := b.managing(c, 1)
	m.ask("PUT", "/queues/ann", entries{}, "201")
	m.ask("GET", "/queues/theirs", nil, "200") // as a passive declaration, it needs no permission
	m.ask("PUT", "/auth/tokens", []byte("sesame"), "204")
	for _, r := range []struct {
		method, path string
		body         any
	}{
		{"PUT", "/queues/new", entries{}}, {"DELETE", "/queues/theirs", nil},
		{"DELETE", "/queues/theirs/messages", nil}, {"PUT", "/exchanges/new", entries{}}, {"DELETE", "/exchanges/new", nil},
		{"PUT", "/queues/ann2", entries{"arguments": entries{"x-dead-letter-exchange": "amq.topic"}}},
		{"POST", "/bindings", entries{"source": "amq.topic", "destination_queue": "ann"}},
		{"GET", "/bindings?src=amq.topic&dstq=theirs&key=k", nil}, {"DELETE", "/bindings/src=amq.topic;dstq=theirs;key=k;args=", nil},
		{"PUT", "/auth/tokens", []byte("wrong")},
	} {
		if err := b.managing(c, 1).send(r.method, r.path, r.body); toldCondition(err) != wire.UnauthorizedAccess {
			t.Errorf("%s %s: %v", r.method, r.path, err)
		}
	}
}

func TestRepliesWaitForCreditWithinABound(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	m := b.managing(b.dial(), -1)
	b.check(m.send("GET", "/queues/none", nil))
	b.check(m.replies.IssueCredit(1))
	_, err := m.replies.Receive(b.ctx, nil)
	b.check(err)
	for i := 0; err == nil && i < repliesWaitingMax; i++ {
		err = m.send("GET", "/queues/none", nil)
	}
	b.refused(err, wire.ResourceLimitExceeded)
	b.refused(b.sender(b.session(), managementAddress).Send(b.ctx, amqp.NewMessage(nil), nil), wire.PreconditionFailed)
}
