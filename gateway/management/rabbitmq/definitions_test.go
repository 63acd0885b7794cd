package rabbitmq

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

const definitionsFile = `{"rabbit_version": "3.8.9",
"users": [{"name": "app", "password_hash": "` + guestHash + `", "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": "management"}],
"vhosts": [{"name": "v"}],
"permissions": [{"user": "app", "vhost": "v", "configure": "", "write": ".*", "read": ".*"}],
"policies": [{"vhost": "v", "name": "limit", "pattern": "^g", "priority": "1", "definition": {"max-length": "10", "ha-mode": "all"}}],
"queues": [{"name": "größe", "vhost": "v", "durable": true, "arguments": {"x-message-ttl": "60000"}}],
"exchanges": [{"name": "x", "vhost": "v", "type": "topic", "durable": true, "arguments": []}],
"bindings": [{"source": "x", "vhost": "v", "destination": "größe", "destination_type": "queue", "routing_key": "#"}]}`

func TestDefinitionsAreCheckedImportedAndExported(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	_, before := f.Store.Hash()
	for _, wrong := range [][3]string{
		{`"60000"`, `"soon"`, "queues[0]: invalid arg 'x-message-ttl'"},
		{`"max-length"`, `"max-size"`, `policies[0]: the policy cannot have the key \"max-size\"`},
		{`"10"`, `-1`, "policies[0]: 'max-length': it must be from 0"},
		{`"source": "x"`, `"source": "y"`, "bindings[0]: no exchange 'y'"},
		{`"write": ".*"`, `"write": "("`, "permissions[0]"},
		{`größe`, "gr\xf6\xdfe", "line 6 is not in UTF-8"},
	} {
		f.want(400, "POST definitions", strings.Replace(definitionsFile, wrong[0], wrong[1], 1), wrong[2])
	}
	f.want(200, "POST definitions?dry_run=true", "\ufeff"+definitionsFile)
	if _, after := f.Store.Hash(); after != before {
		t.Error("a refused import has changed the log")
	}
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(definitionsFile, "\n", "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		f.want(200, "POST definitions", utf16, `the policy \"limit\" of vhost \"v\" has keys without effect (ha-mode)`)
	}
	f.want(200, "GET queues/v/größe", ``, `"policy":"limit"`, `"effective_policy_definition":{"ha-mode":"all","max-length":10}`)
	f.as("app").want(200, "POST exchanges/v/x/publish", `{"routing_key":"k","payload":"","payload_encoding":"string"}`, `"routed":true`)
	exported := f.want(200, "GET definitions", ``, guestHash, `"x-message-ttl":60000`, `"destination":"größe"`)
	other := newFixture(t)
	other.want(200, "POST definitions", exported)
	other.want(200, "GET policies/v/limit", ``, `"priority":1`)
	other.want(200, "GET bindings/v/e/x/q/größe", ``, `"routing_key":"#"`)
}

// ended is the sink of a session without subscriptions.
type ended chan error

func (ended) HasCapacity() bool          { return false }
func (ended) Send(session.Delivery) bool { return false }
func (ended) Release(uint16)             {}

func (e ended) Disconnect(reason error) {
	select {
	case e <- reason:
	default:
	}
}

// The table's mark is all that a crash leaves of a deletion that has just begun.
func TestSweeperFinishesTheDeletionOfAVhost(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(200, "POST definitions", definitionsFile)
	connected := make(ended, 1)
	for _, id := range []string{"offline", "connected"} {
		s, _, err := f.Sessions.Connect(session.Request{
			Namespace: "v", ClientID: id, Expiry: session.Forever, Sink: connected,
			Will: &message.MQTT{Topic: []byte("gone"), Payload: []byte("x")}, WillDelay: 3600,
		})
		if err == nil { // a large retained message has a shard of its own
			err = s.Publish([]session.Incoming{{Message: message.MQTT{Topic: []byte(id), Payload: make([]byte, 9000), Retain: true}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if id == "offline" {
			s.Close(session.Forever, true)
		}
	}
	q, _ := f.Topics.Find("v", "größe")
	txn, err := f.Groups.Committing("readers", q, 0, []int64{0})
	if err == nil {
		_, err = f.Store.Commit(t.Context(), txn)
	}
	if err != nil || f.Table.DeleteVhost(t.Context(), "test", "v") != nil {
		t.Fatal("no group, or no deletion: ", err)
	}
	now := time.Now()
	sweeper := api.NewBroker(f.Options)
	sweeper.Now = func() time.Time { now = now.Add(definitions.DeletionGrace); return now }
	for round, i := definitions.NewVhostSweeper(sweeper), 0; i < 2; i++ {
		if _, err := round(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if len(connected) == 0 {
		t.Error("the client was not disconnected")
	}
	for _, prefix := range []string{"m/s/", "m/d/", "m/o/", "m/r/", "m/l/", "g/h/", "g/b/", "r/e/", "r/b/", "t/\x01v", "access/v/", "policy"} {
		if n := f.Store.Count(prefix); n > 0 {
			t.Errorf("%d keys are left under %q", n, prefix)
		}
	}
}
