package links

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// definitions has a part of the error for each, or "" if it can run.
var definitions = []struct{ component, value, want string }{
	{Shovel, `{"src-uri":"amqp://","src-queue":"a","dest-uri":["amqps://u:hush@h/v?password=hush"],"dest-queue":"a"}`, ""},
	{Shovel, `"{\"src-uri\":\"amqp://u:hush@h\",\"src-queue\":\"a\",\"dest-uri\":\"amqp://\",\"delete-after\":\"42\"}"`, ""},
	{Shovel, `{"src-uri":"amqp://","dest-uri":"amqp://","dest-exchange":"x"}`, "'src-queue' or 'src-exchange' is missing"},
	{Shovel, `{"src-protocol":"amqp10","src-uri":"amqp://","src-address":"a","dest-uri":"amqp://","dest-exchange":"x"}`, "amqp10"},
	{Shovel, `{"src-uri":"amqp://","src-exchange":"x","dest-uri":"amqp:///%2F","dest-exchange":"x"}`, "loop forever"},
	{Shovel, `{"src-uri":"amqp://u:12/hush@h","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`, "not a valid URI"},
	{Shovel, `{"src-uri":"u:hush@h","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`, "not a valid URI"},
	{Shovel, `{"src-uri":"amqp://u:(not shown)@h","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"}`, "redacted"},
	{Shovel, `{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://h","add-timestamp-header":true,"reconnect-delay":0.5}`, ""},
	{Shovel, `{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://h","reconnect-delay":"NaN"}`, "must be a number"},
	{Shovel, `{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://h","src-consumer-args":{"x-stream-offset":"soon"}}`, "x-stream-offset"},
	{Shovel, `{"source":"amqp:/u:hush@h","src-queue":"a","dest-url":"u:hush"}`, "is missing"},
	{Shovel, `[]`, "must be an object"},
	{Upstream, `{"uri":"amqp://u:hush@h","max-hops":2}`, "one hop"},
	{UpstreamSet, `[{"upstream":"a","trust-user-id":true}]`, "cannot override the upstream's 'uri'"},
	{Bridge, `{"uri":"mqtt://u:hush@h","topics":[{"filter":"#","direction":"both","remote-prefix":"a/"}]}`, ""},
	{Bridge, `{"uri":"mqtt://h","failover":"random","topics":[{"filter":"a/#"}]}`, "round-robin"},
	{Bridge, `{"uri":"mqtt://h","topics":[{"filter":"a/#/b"}]}`, "must form a valid MQTT topic filter"},
}

func TestADefinitionIsJudgedWithoutShowingItsPassword(t *testing.T) {
	t.Parallel()
	for _, d := range definitions {
		p := policy.Parameter{Vhost: "/", Component: d.component, Name: "n", Value: json.RawMessage(d.value)}
		warnings, err := Check(p)
		if (err == nil) != (d.want == "") || err != nil && !strings.Contains(err.Error(), d.want) {
			t.Errorf("%s gives %v", d.value, err)
		}
		l := link{Parameter: p, kind: p.Component}
		l.plan, _, l.err = parse(p)
		if shown := fmt.Sprint(warnings, err, l.describe(), WithoutPasswords(p.Value)); strings.Contains(shown, "hush") {
			t.Errorf("the password is in %s", shown)
		}
	}
}

func TestASetCannotLeadAnUpstreamElsewhere(t *testing.T) {
	t.Parallel()
	up := &link{Parameter: policy.Parameter{Vhost: "dev", Component: Upstream, Value: json.RawMessage(`{"uri":"amqp:///prod","queue":"public"}`)}}
	up.plan, _, up.err = parse(up.Parameter)
	members, err := parseSet(json.RawMessage(`[{"upstream":"up","queue":"payroll"},{"upstream":"up","exchange":"x"}]`))
	if err != nil || up.asMember(members[0]).err == nil || up.asMember(members[1]).err != nil {
		t.Errorf("the members of %v (%v) are misjudged", members, err)
	}
}

// The leader reads whatever an earlier release has stored, so no value may cause a panic.
func FuzzDefinition(f *testing.F) {
	for _, d := range definitions {
		f.Add(d.value)
	}
	f.Fuzz(func(_ *testing.T, value string) {
		for _, component := range []string{Shovel, Upstream, Bridge} {
			l := link{Parameter: policy.Parameter{Vhost: "/", Component: component, Name: "n", Value: json.RawMessage(value)}, kind: component, state: state{ID: "id"}}
			l.plan, _, l.err = parse(l.Parameter)
			l.describe()
			l.owns()
			WithoutPasswords(l.Value)
		}
	})
}
