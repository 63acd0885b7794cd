package rabbitmq

import (
	"fmt"
	"strings"
	"testing"
)

const anyMessage = `{"routing_key":"k","payload":"","payload_encoding":"string"}`

func TestPoliciesAreCheckedAndShown(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	for body, reason := range map[string]string{
		`{"pattern":"a"}`:                                                                "'definition' is missing",
		`{"definition":{"expires":1}}`:                                                   "'pattern' is missing",
		`{"pattern":"a","definition":{}}`:                                                "the definition is empty",
		`{"pattern":"(","definition":{"expires":1}}`:                                     "not a supported regular expression",
		`{"pattern":"a","definition":{"expires":0}}`:                                     "'expires': it must be from 1",
		`{"pattern":"a","definition":{"expires":null}}`:                                  "has no value",
		`{"pattern":"a","definition":{"x-expires":1}}`:                                   "its keys are alternate-exchange, message-ttl",
		`{"pattern":"a","definition":{"max-age":"1 week"}}`:                              "'max-age'",
		`{"pattern":"a","definition":{"ack-policy":"keep"}}`:                             "'ack-policy'",
		`{"pattern":"a","definition":{"partitions":0}}`:                                  "'partitions'",
		`{"pattern":"a","definition":{"alternate-exchange":1}}`:                          "must be a string",
		`{"pattern":"a","definition":{"delayed-retry-type":"all"}}`:                      "'delayed-retry-min'",
		`{"pattern":"a","definition":{"expires":1},"apply-to":"streamz"}`:                "'apply-to'",
		`{"pattern":"a","definition":{"ha-params":"` + strings.Repeat("n", 5000) + `"}}`: "at most 4096",
	} {
		f.want(400, "PUT policies/%2F/p", body, reason)
	}
	f.want(400, "PUT operator-policies/%2F/p", `{"pattern":"a","definition":{"dead-letter-exchange":"x"}}`, "cannot have the key")
	f.want(404, "DELETE policies/%2F/p", ``)
	f.want(201, "PUT policies/%2F/u", `{"pattern":"^u","definition":{"delivery-limit":-5,"message-ttl":1e12,"consumer-timeout":1e10}}`)
	f.want(204, "DELETE policies/%2F/u", ``)
	f.want(404, "PUT policies/absent/p", `{}`)

	f.want(201, "PUT queues/%2F/jobs", `{"arguments":{"x-max-length":7}}`)
	f.want(201, "PUT policies/%2F/p", `{"pattern":"^(?!amq\\.)","definition":{"max-length":9}}`)
	f.want(204, "PUT policies/%2F/p", `{"pattern":"^(?!amq\\.)","definition":{"max-length":9,"message-ttl":50}}`)
	f.want(201, "PUT parameters/operator_policy/%2F/o", `{"value":{"pattern":"","apply-to":"queues","definition":{"message-ttl":40}}}`)
	f.want(200, "GET policies", ``, `[{"apply-to":"all","definition":{"max-length":9,"message-ttl":50},"name":"p","pattern":"^(?!amq\\.)","priority":0,"vhost":"/"}`)
	f.want(200, "GET queues/%2F/jobs", ``, `"policy":"p"`, `"operator_policy":"o"`, `"effective_policy_definition":{"max-length":9,"message-ttl":40}`)
	f.want(200, "GET polylog/settings/%2F/jobs", ``,
		`{"name":"max-length","origin":"argument","overrides":[{"origin":"policy","policy":"p","value":9}],"value":7}`,
		`{"name":"overflow","origin":"default","value":"drop-head"}`)
	f.want(204, "DELETE operator-policies/%2F/o", ``)
	f.want(200, "GET parameters", ``, `[]`)
}

func TestPolicyGivesExchangesAnAlternate(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT exchanges/%2F/before", `{"auto_delete":true}`)
	f.want(201, "PUT exchanges/%2F/own", `{"arguments":{"alternate-exchange":"absent"}}`)
	f.want(201, "PUT queues/%2F/lost", ``)
	f.want(201, "POST bindings/%2F/e/amq.fanout/q/lost", `{}`)
	f.want(201, "POST bindings/%2F/e/before/q/lost", `{"routing_key":"other"}`)
	f.want(201, "PUT policies/%2F/p", `{"pattern":".*","apply-to":"exchanges","definition":{"alternate-exchange":"amq.fanout"}}`)
	f.want(201, "PUT exchanges/%2F/after", `{}`)
	for name, routed := range map[string]bool{"before": true, "after": true, "amq.direct": true, "own": false} {
		f.want(200, "POST exchanges/%2F/"+name+"/publish", anyMessage, fmt.Sprintf(`"routed":%t`, routed))
		f.want(200, "GET exchanges/%2F/"+name, ``, `"policy":"p"`)
	}
	f.want(204, "PUT exchanges/%2F/after", `{}`)
	f.want(204, "DELETE policies/%2F/p", ``)
	f.want(200, "POST exchanges/%2F/before/publish", anyMessage, `"routed":false`)
	f.want(204, "DELETE bindings/%2F/e/before/q/lost/other", ``)
	f.want(404, "GET exchanges/%2F/before", ``)
}

func TestAPolicymakerKeepsToItsVhosts(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.want(200, "POST definitions", `{"parameters":[{"vhost":"/","component":"shovel","name":"s","value":{"src-uri":"amqp://u:secret@h"}}]}`)
	f.addUser("maker", "policymaker,monitoring", "")
	const body = `{"pattern":"a","definition":{"expires":1}}`
	maker := f.as("maker")
	maker.want(201, "PUT policies/v/p", body)
	maker.want(401, "PUT operator-policies/v/p", body)
	maker.want(401, "PUT parameters/operator_policy/v/p", `{"value":`+body+`}`)
	maker.want(401, "PUT policies/%2F/p", body)
	maker.want(401, "DELETE policies/%2F/p", ``)
	maker.want(401, "GET parameters/shovel/%2F/s", ``)
	maker.want(200, "GET parameters", ``, `[]`)
}

func TestLimitsAndParameters(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("app", "", "-")
	f.want(400, "PUT vhost-limits/v/max-channels", `{"value":1}`, "max-connections and max-queues")
	f.want(400, "PUT vhost-limits/v/max-queues", `{}`)
	f.want(404, "PUT user-limits/absent/max-channels", `{"value":1}`)
	f.want(204, "PUT vhost-limits/v/max-queues", `{"value":1}`)
	f.want(204, "PUT user-limits/app/max-channels", `{"value":"2"}`)
	f.want(201, "PUT queues/v/a", ``)
	f.want(204, "PUT queues/v/a", ``)
	f.want(400, "PUT queues/v/b", ``, "queue limit in vhost 'v' (1) is reached")
	f.want(200, "GET vhost-limits", ``, `[{"value":{"max-queues":1},"vhost":"v"}`)
	f.want(200, "GET user-limits/app", ``, `[{"user":"app","value":{"max-channels":2}}`)
	f.want(201, "PUT global-parameters/g", `{"value":{"a":[1,2.5]}}`)
	f.want(204, "PUT cluster-name", `{"name":"shop"}`)
	f.want(400, "PUT global-parameters/cluster_name", `{"value":1}`)
	f.want(400, "PUT parameters/shovel/v/s", `{"value":{}}`, "Validation failed: 'src-uri' is missing")
	f.want(400, "PUT parameters/federation-upstream/v/u", `{"value":{"uri":"amqp://","message_ttl":1}}`, "message_ttl", "unknown")
	f.want(400, "PUT parameters/other/v/s", `{"value":{}}`, "is not supported")
	f.want(200, "POST definitions/v", `{"parameters":[{"component":"shovel","name":"s","value":{"src-queue":"a"}}]}`, "does NOT run here")
	f.want(200, "GET shovels", ``, `"state":"terminated"`, "the definition is invalid")

	other := newFixture(t)
	other.want(200, "POST definitions", f.want(200, "GET definitions", ``))
	other.want(200, "GET parameters", ``, `"value":{"src-queue":"a"}`, `"value":{"max-queues":1}`)
	other.want(200, "GET users/app", ``, `"limits":{"max-channels":2}`)
	other.want(200, "GET global-parameters/g", ``, `{"name":"g","value":{"a":[1,2.5]}}`)
	other.want(200, "GET cluster-name", ``, `"shop"`)

	f.want(204, "PUT parameters/vhost-limits/v/limits", `{"value":{"max-connections":5}}`)
	f.want(201, "PUT queues/v/b", ``)
	f.want(204, "DELETE parameters/shovel/v/s", ``)
	f.want(204, "DELETE global-parameters/g", ``)
	f.want(404, "DELETE global-parameters/g", ``)
	f.want(204, "DELETE users/app", ``)
	f.addUser("app", "", "-")
	f.want(200, "GET user-limits", ``, `[]`)
}

func TestImportWarnsOfDeliveryLimitsByTheFilesRelease(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const nack, twenty = "basic.nack does NOT count", "1 quorum queues have no delivery limit"
	for _, c := range []struct{ release, arguments, definition, warning string }{
		{"3.13.7", ``, `"expires":1`, twenty},
		{"3.13.7", ``, `"delivery-limit":-1`, ""},
		{"3.8.9", `,"x-delivery-limit":"5"`, `"expires":1`, nack},
		{"4.2.5", ``, `"expires":1`, nack},
		{"4.2.5", `,"x-delivery-limit":-1`, `"expires":1`, ""},
		{"4.3.0", ``, `"delivery-limit":5`, ""},
	} {
		file := fmt.Sprintf(`{"rabbit_version":%q,"queues":[{"name":"q","durable":true,"arguments":{"x-queue-type":"quorum"%s}}],
			"policies":[{"name":"p","pattern":"q","definition":{%s}}]}`, c.release, c.arguments, c.definition)
		status := 200
		if c.warning == "" {
			status = 204
		}
		f.want(status, "POST definitions/%2F?dry_run=true", file, c.warning)
	}
}

func TestGlobalParametersListTheClusterIDAndTags(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const id = `{"name":"internal_cluster_id","value":"drawn"}`
	f.want(200, "GET global-parameters", ``, `{"name":"cluster_tags","value":[]}`, id)
	f.want(200, "GET global-parameters/cluster_tags", ``, `"value":[]`)
	f.want(404, "GET global-parameters/internal_cluster_id", ``) // importers rely on this
	f.want(200, "GET definitions", ``, `"global_parameters":[]`)
	f.want(200, "GET overview", ``, `"cluster_tags":{}`)
	f.want(201, "PUT global-parameters/cluster_tags", `{"value":{"zone":"a"}}`)
	f.want(200, "GET overview", ``, `"cluster_tags":{"zone":"a"}`)
	f.want(200, "GET global-parameters?page=1", ``, `{"name":"cluster_tags","value":{"zone":"a"}}`, id, `"total_count":2`)
	f.want(204, "PUT global-parameters/cluster_tags", `{"value":{"zone":"a","rack":9007199254740993}}`)
	f.want(200, "GET overview?columns=cluster_tags.rack", ``, `"cluster_tags":{"rack":9007199254740993}`)
}

func TestARepeatedChangeFailsIfTheLogCannotMakeItDurable(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const request, body = "PUT vhost-limits/%2F/max-queues", `{"value":10}`
	f.want(204, request, body)
	f.want(404, "DELETE users/gone", ``)
	f.check(f.Store.Close())
	f.want(503, request, body)
	f.want(503, "DELETE users/gone", ``)
}
