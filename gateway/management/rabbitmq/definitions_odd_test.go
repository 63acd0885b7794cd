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

func TestValuesBeyondPolylogsLimitsDoNotFailAnExport(t *testing.T) {
	t.Parallel()
	long, huge := strings.Repeat("k", 256), strings.Repeat("k", 70_000)
	const queue, binding = `"queues": [{"vhost": "/", "name": "q", "arguments": {%s}}]`,
		`, "bindings": [{"vhost": "/", "source": "amq.topic", "destination": "q", "destination_type": "queue", "arguments": {%s}}]`
	for want, c := range map[string]struct {
		lists     string
		isMistake bool // in a file that a person wrote
	}{
		`"users":1`:          {lists: `"users": [{"name": "u", "password": "p", "limits": {"max-connections": 1180591620717411303424}}]`},
		`"policies":1`:       {lists: `"policies": [{"vhost": "/", "name": "p", "pattern": "a", "definition": {"max-age": "99999999999Y"}}]`},
		"is too large":       {lists: `"policies": [{"vhost": "/", "name": "p", "pattern": "` + strings.Repeat("[a-z]{1,999}", 60) + `", "definition": {"max-length": 1}}]`},
		"'value' is missing": {lists: `"global_parameters": [{"name": "a"}]`},
		`"warnings":1`:       {lists: `"vhosts": [{"name": "v", "description": "` + huge + `", "metadata": {"description": "` + huge + `"}}]`},
		"broker's own":       {lists: `"queues": [{"vhost": "/", "name": "__undelivered"}]`},

		"WITHOUT its arguments":                 {lists: `"exchanges": [{"vhost": "/", "name": "x", "type": "topic", "arguments": {"a": "` + huge + `"}}]`},
		"WITHOUT its x-dead-letter-routing-key": {lists: fmt.Sprintf(queue, `"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "`+long+`"`)},
		"its arguments have more":               {lists: fmt.Sprintf(queue+binding, "", `"a": "`+huge+`"`)},
		"WITHOUT its x-ack-policy":              {fmt.Sprintf(queue, `"x-ack-policy": 7`), true},
		"WITHOUT its x-selector":                {fmt.Sprintf(queue+binding, "", `"x-selector": "((("`), true},
	} {
		f := newFixture(t)
		if c.isMistake {
			f.want(400, "POST definitions", "{"+c.lists+"}")
		}
		f.want(200, "POST definitions?counts=true", `{"rabbit_version": "4.2.5", `+c.lists+"}", want)
	}
}

func TestAFileCanRaiseAndLowerTheLimitOnQueues(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for i, most := range []int{1, 3, 0} {
		f.want(200, "POST definitions?counts=true", fmt.Sprintf(`{"vhosts": [{"name": "v", "limits": {"max-queues": %d}}],
			"queues": [{"vhost": "v", "name": "q%d"}]}`, most, i), `"queues":1`)
		f.want(200, "GET vhost-limits/v", ``, fmt.Sprintf(`"max-queues":%d`, most))
	}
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
