package imports_test

import (
	"os"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
)

// exportOddObjects fills the vhost back with objects that RabbitMQ would refuse, and returns the
// name of the file that polylog export -rabbitmq writes.
func exportOddObjects(t *testing.T, b *harness.Broker) (file string) {
	importSays(t, b, fileWith(t, `{"vhosts": [{"name": "back"}],
"policies": [{"vhost": "back", "name": "p", "pattern": "^p", "definition": {"queue-version": 7, "max-length": 5, "ack-policy": "retain",
	"stream-max-segment-size-bytes": 3000000001}},
	{"vhost": "back", "name": "smile", "pattern": "\\x{1F600}", "definition": {"max-length": 6}}],
"parameters": [{"vhost": "back", "component": "operator_policy", "name": "twice",
	"value": {"pattern": "(?P<twin>a)(?P<twin>b)", "definition": {"max-length": 7}}}],
"users": [{"name": "greek", "password_hash": "", "tags": []}],
"permissions": [{"vhost": "back", "user": "greek", "configure": "^stays", "write": "\\p{Letter}", "read": ".*"}],
"topic_permissions": [{"vhost": "back", "user": "greek", "exchange": "amq.fanout", "write": ".*", "read": "(?<!a+)b"}],
"queues": [{"vhost": "back", "name": "nulls", "durable": true, "arguments": {"inner": {"list": [null]}, "kept": 1}},
	{"vhost": "back", "name": "placed", "durable": true, "arguments": {"x-queue-type": "quorum", "x-max-priority": 5,
		"x-queue-leader-locator": "anywhere", "x-quorum-initial-group-size": 0}},
	{"vhost": "back", "name": "history", "durable": true, "arguments": {"x-queue-type": "stream"}}],
"exchanges": [{"vhost": "back", "name": "rpc", "type": "x-local-random", "durable": true}],
"bindings": [{"vhost": "back", "source": "rpc", "destination": "nulls", "destination_type": "queue", "routing_key": "ignored"},
	{"vhost": "back", "source": "rpc", "destination": "placed", "destination_type": "queue"},
	{"vhost": "back", "source": "rpc", "destination": "history", "destination_type": "queue"},
	{"vhost": "back", "source": "rpc", "destination": "amq.topic", "destination_type": "exchange"},
	{"vhost": "back", "source": "amq.match", "destination": "nulls", "destination_type": "queue", "arguments": {"present": null}}]}`), 0)
	startInProcess(t, b, "user import "+fileWith(t, client.MosquittoPasswords)).ends(t, 0)
	rabbitSide{t, b.AMQP, b.HTTP}.put("vhost-limits/back/max-queues", `{"value": 1}`)

	file = fileWith(t, "")
	startInProcess(t, b, "export -rabbitmq "+file).ends(t, 0, "cannot read a hash of mosquitto", `queue-version of policy "p"`,
		`inner of queue "nulls"`, "x-queue-leader-locator of", "x-quorum-initial-group-size of", `max-queues of vhost "back"`,
		`the key of the binding from "rpc" to "nulls"`, `from "rpc" to "amq.topic"`, `from "amq.match" to "nulls"`,
		`from "rpc" to "placed"`, `from "rpc" to "history"`, `stream-max-segment-size-bytes of policy "p"`,
		`policy "smile"`, `operator policy "twice"`, `user "greek" to write in vhost "back"`, `to read in vhost "back" at exchange "amq.fanout"`)
	return file
}

func TestExportForRabbitMQLeavesOutValuesThatItRefuses(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(exportOddObjects(t, harness.Start(t, harness.Options{})))
	must(t, err)
	for _, refused := range []string{
		"mosquitto", "$7$", "queue-version", " null", "anywhere", "group-size", "max-queues", "ignored", "amq.topic", "amq.match",
		"3000000001", `"destination": "placed"`, `"destination": "history"`, "1F600", "twin", "Letter", "a+",
	} {
		if strings.Contains(string(text), refused) {
			t.Errorf("the file has %q:\n%s", refused, text)
		}
	}
	for _, kept := range []string{`"max-length": 5`, `"kept": 1`, `"placed"`, `"source": "rpc"`, `"destination": "nulls"`,
		"^stays", `"write": "^$"`, `"read": "^$"`} {
		if !strings.Contains(string(text), kept) {
			t.Errorf("the file lacks %s:\n%s", kept, text)
		}
	}
}
