package rabbitmq

import (
	"fmt"
	"strings"
	"testing"
)

func TestEntriesThatOnlyRabbitMQCanStoreAreSkipped(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const all = `"vhost": "v", "configure": ".*", "write": ".*", "read": ".*"`
	file := strings.ReplaceAll(`{
"vhosts": [{"name": "v", "tracing": true, "limits": {"max-queues": 1}}, {"name": "*"}],
"users": [{"name": "anonymous", "password": "pw"}, {"name": "short", "password_hash": "YWJj"}, {"name": "app", "password": "pw"}],
"permissions": [{"user": "anonymous", `+all+`}, {"user": "app", `+all+`}],
"topic_permissions": [{"user": "app", "vhost": "v", "exchange": "", "write": ".*", "read": ".*"},
	{"user": "app", "vhost": "v", "exchange": "x", "write": "\\p{Xan}", "read": ".*"}],
"policies": [{"vhost": "v", "name": "p", "pattern": "^z", "priority": 1.5, "definition": {"max-length": 1}}],
"parameters": [{"vhost": "v", "component": "operator_policy", "name": "o", "value": {"pattern": "^(a(?1)?b)$", "definition": {"max-length": 1}}}],
"global_parameters": [{"name": "cluster_name", "value": ""}],
"exchanges": [{"vhost": "v", "name": "x", "type": "topic", "arguments": {"alternate-exchange": 5}}, {"vhost": "v", "name": "y", "type": "x-lvc"}],
"queues": [{"vhost": "v", "name": "a", "arguments": {"x-consumer-timeout": "soon"}}, {"vhost": "v", "name": "LONG"}, {"vhost": "*", "name": "c"},
	{"vhost": "v", "name": "b", "durable": false, "arguments": {"x-queue-type": "quorum"}}],
"bindings": [{"vhost": "v", "source": "x", "destination": "a", "destination_type": "queue"},
	{"vhost": "v", "source": "y", "destination": "a", "destination_type": "queue"},
	{"vhost": "v", "source": "x", "destination": "LONG", "destination_type": "queue"}]}`, "LONG", strings.Repeat("n", 256))
	const created = `"created":{"bindings":1,"exchanges":1,"policies":1,"queues":2,"users":2,"vhosts":1}`
	if foreseen, done := f.want(200, "POST definitions?counts=true&dry_run=true", file, created), f.want(200, "POST definitions?counts=true", file); foreseen != done {
		t.Errorf("the dry run says\n%s\nand the import\n%s", foreseen, done)
	}
	f.want(200, "POST definitions?counts=true", file, `"created":{}`)
	if granted := f.Table.Permissions("anonymous", ""); granted != nil {
		t.Errorf("anonymous clients have got %v", granted)
	}
	if keys := f.Table.TopicPermissions("app", "v"); len(keys) != 1 || keys[0].Write != "" || keys[0].Read != ".*" {
		t.Errorf("the topic permissions are %v", keys)
	}
	f.want(200, "GET users/short", ``, `"password_hash":""`)
	f.want(200, "GET queues/v/b", ``, `"durable":true`)
	f.want(200, "GET vhost-limits/v", ``, `"max-queues":1`)
	f.want(400, "POST definitions", `{"queues": [{"vhost": "v", "name": "more"}]}`, "exceed the limit of 1")
}

func TestTheDryRunCountsPoliciesAndAllWarnings(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var policies []string
	for i := range 10_300 {
		policies = append(policies, fmt.Sprintf(`{"vhost":"/","name":"%d","pattern":".*","definition":{"max-length":1}}`, i))
	}
	f.want(200, "POST definitions?counts=true&dry_run=true", `{"policies":[`+strings.Join(policies, ",")+`]}`,
		`{"created":{"policies":10000},"warnings":300}`, `\"10000\" in vhost \"/\" was NOT imported`)
}

func TestAnOldExportKeepsItsPasswords(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(204, "POST definitions", `{"rabbit_version": "3.5.7", "users": [{"name": "old", "password_hash": "`+strings.Repeat("A", 27)+`="}]}`)
	f.want(200, "GET users/old", ``, "rabbit_password_hashing_md5")
}
