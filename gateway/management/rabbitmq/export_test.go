package rabbitmq

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/kafka"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A new key prefix or a new route that writes fails TestExportRestoresARandomSetup. If it stores a
// setting, add that to the export and to randomSetup. Otherwise add it to these lists.
var (
	// The keys with these prefixes hold settings. The two brokers must have equally many of each.
	setupPrefixes = strings.Fields(`t/ s/ i/ r/ access/ policy/ user-limit/ quota/ schema/ capture/ pause/ streamed/ g/ kafka/backoff/ kafka/dlq-create/ kafka/dlq-prefix/`)
	// These hold messages, positions and other state, or follow from the settings.
	statePrefixes = strings.Fields(`manifest/ deal/ cluster/ k/ cleanup/ fetched/ import/ searched/ bcc/ published/ q/ b/ c/ d/ e/ n/ u/ x/
		annotated/ fence/ managed/ parked/ recall/ redeclared/ replay/ retry/ rotation/ share/ share-began/ share-closing/ share-dead/ share-id/
		stalled/ ticket/ undelivered/ undelivered-from/ used/ workers/ delay/inbox delay/bucket/ delay/clock delay/held/ delay/overdue dedup/ p/
		txn/i/ txn/m/ txn/restored txn/w/ gap/ txn/a/ txn/f/ txn/k/ txn/o/ cutover/ epoch/ m/ kafka/needs-login policy-due/ schema-floor tier/
		switchover/ feed/ moves/ gateway/`)
	// These routes change state, or write what another route writes too.
	stateRoutes = regexp.MustCompile(`^polylog/(imports|tier|moves|mosquitto-users)|^definitions|^feature-flags|bulk-delete$|^polylog/groups/|` +
		`/(get|publish|redrive|replay|drop|purge|resume|move)$`)
)

var settingValues = []string{"true", "false", "3", "60000", "2000000", "-1", "0.5", "compact", "until-read", "retain", "LogAppendTime",
	"payload", "earliest", "dlq.x", "read_committed", "x0", "message-id", "gzip", "text/plain"}

// randomSetup stores every kind of setting, with random names and values.
func randomSetup(f fixture, r *rand.Rand) {
	ctx := f.t.Context()
	do := func(request, format string, args ...any) {
		f.t.Helper()
		f.want(0, request, fmt.Sprintf(format, args...))
	}
	do("PUT vhosts/v", `{"description":"%d","default_queue_type":%q}`, r.Int(), pick(r, "classic", "quorum"))
	do("POST vhosts/v/deletion/protection", ``)
	do("PUT cluster-name", `{"name":"c%d"}`, r.Int())
	do("PUT global-parameters/g", `{"value":[%d]}`, r.IntN(99))
	do("PUT users/u", `{"password_hash":%q,"tags":"management"}`, guestHash)
	do("PATCH polylog/users/u", `{"tags":%q}`, pick(r, "monitoring", "own"))
	do("PUT user-limits/u/max-channels", `{"value":%d}`, r.IntN(99))
	f.check(f.Quotas.Alter(ctx, quota.Entity{User: quota.Name{Match: quota.Default}}, []quota.Change{{Kind: quota.Work, Rate: r.Float64() + 1}}))
	f.check(f.Quotas.Alter(ctx, quota.Entity{User: quota.Name{Match: quota.Exact, Text: "u"}, Client: quota.Name{Match: quota.Exact}},
		[]quota.Change{{Kind: quota.Produce, Rate: float64(1 + r.IntN(1e9))}}))
	for name, value := range map[string]string{
		"log.cleaner.backoff.ms": "700", "errors.deadletterqueue.auto.create.topics.enable": "true", "errors.deadletterqueue.topic.name.prefix": "",
	} {
		op, err := kafka.StoringSetting(f.Store, name, value)
		f.check(err)
		_, err = f.Store.Commit(ctx, logstore.Txn{Do: []logstore.Op{op}})
		f.check(err)
	}
	for _, vhost := range []string{"/", "v"} {
		v := url.PathEscape(vhost)
		do("PUT permissions/"+v+"/u", `{"configure":"","write":"^w%d","read":".*"}`, r.IntN(9))
		do("PUT topic-permissions/"+v+"/u", `{"exchange":"amq.topic","write":"^a","read":"^b"}`)
		do("PUT polylog/write-rights/"+v+"/u/q1", ``)
		do("PUT polylog/read-rights/"+v+"/u/group/g1", ``)
		do("PUT polylog/mosquitto-acl/"+v, "user u\ntopic read a/%d/#\n", r.IntN(9))
		f.check(f.Table.AddACLs(ctx, "test", []access.ACL{{Vhost: vhost, Principal: "*", Host: "*", Kind: access.KindTopic, Name: "no", Prefixed: true, Operation: access.OperationRead, Deny: true}}))
		do("PUT vhost-limits/"+v+"/max-connections", `{"value":%d}`, r.IntN(99))
		do("PUT policies/"+v+"/p", `{"pattern":"[%d]$","definition":{"max-length":9,"retention-ms":%d}}`, r.IntN(4), 1+r.IntN(1e6))
		do("PUT operator-policies/"+v+"/cap", `{"pattern":"","definition":{"max-retention-bytes":%d}}`, 1+r.IntN(1e9))
		do("PUT parameters/shovel/"+v+"/s", `{"value":{"src-uri":"amqp://","src-queue":"q0","dest-uri":"amqp://","dest-queue":"q1"}}`)
		if vhost == "v" {
			do("POST polylog/links/v/shovel/s/pause", ``)
		}
		for _, name := range []string{"x0", "events"} {
			do("PUT exchanges/"+v+"/"+name, `{"type":"topic","durable":true}`)
		}
		do("POST bindings/"+v+"/e/x0/e/events", `{"routing_key":"k%d"}`, r.IntN(9))
		var names []string
		for i := range 5 {
			q, t := fmt.Sprint("q", i), fmt.Sprint("t", i)
			do("PUT queues/"+v+"/"+q, `{"durable":true,"arguments":{%s}}`, pick(r, ``, `"x-queue-type":"classic","x-max-priority":3`, `"x-queue-type":"stream"`,
				`"x-queue-type":"quorum"`, `"x-partitions":2`, `"x-message-ttl":60000`, `"x-ack-policy":"retain","x-retention-ms":5000`))
			do(fmt.Sprintf("PUT polylog/topics/%s/%s?partitions=%d", v, t, 1+r.IntN(4)), ``)
			do("POST bindings/"+v+"/e/events/q/"+q, `{"routing_key":"order.%d"}`, r.IntN(i+1))
			do(fmt.Sprintf("POST polylog/topics/%s/%s/bindings?exchange=x0&key=k%d", v, t, r.IntN(9)), ``)
			names = append(names, q, t)
		}
		do("PUT queues/"+v+"/paused", `{"durable":true}`)
		do("POST polylog/topics/"+v+"/paused/pause", ``)
		do("PATCH polylog/topics/"+v+"/paused?partitions=3", ``)
		do("PUT polylog/exchanges/"+v+"/events/pairing?topic-per=key", ``)
		do("POST polylog/topics/"+v+"/order.0/bindings?exchange=x0&key=more", ``)
		for name, s := range map[string]topic.Spec{
			"auto": {Implicit: pick(r, topic.ImplicitKafka, topic.ImplicitMQTT)}, "captures": {Config: map[string]string{topic.ConfigCaptureExchanges: "x0"}},
			"terraform": {ReplicationFactor: 3, Config: map[string]string{topic.ConfigAckPolicy: "retain"}, SetByKafka: []string{topic.ConfigAckPolicy}},
		} {
			s.Namespace, s.Name, s.Partitions, s.AckPolicy, s.Durable = vhost, name, 2, topic.Retain, true
			_, err := f.Topics.Create(ctx, s)
			f.check(err)
		}
		stream, err := queue.StreamDeclaration(vhost, "terraform")
		f.check(err)
		_, err = f.Queues.Declare(ctx, stream)
		f.check(err)
		former, err := f.Topics.Create(ctx, topic.Spec{Namespace: vhost, Name: "former", Partitions: 1, AckPolicy: topic.Retain, Durable: true, Implicit: topic.ImplicitKafka})
		f.check(err)
		_, err = f.Topics.Adopt(ctx, former, topic.Spec{Namespace: vhost, Name: "former", Partitions: 1, AckPolicy: topic.Delete, Durable: true, HasKafkaRecords: true})
		f.check(err)
		if former, err = f.Topics.Current(former); err != nil || !former.WasKafkaTopic() {
			f.t.Fatalf("the adopted topic is %+v: %v", former, err)
		}
		// The settings come from the broker's own tables, so that a new one is tried too.
		for range 150 {
			t, err := f.Topics.Find(vhost, pick(r, names...))
			f.check(err)
			change := topic.Change{Op: pick(r, topic.Set, topic.Set, topic.Set, topic.Reset), Name: pick(r, t.Settings(f.Defaults)...).Name, Value: pick(r, settingValues...)}
			_ = f.Topics.Alter(ctx, t, []topic.Change{change}) // most values do not fit their setting
			settings, err := f.Groups.Settings(vhost, "g0")
			f.check(err)
			change.Name = pick(r, settings...).Name
			_ = f.Groups.Alter(ctx, vhost, pick(r, "g0", "g1"), []topic.Change{change}, false)
		}
		randomSchemas(f, f.Schemas.In(vhost), r)
	}
}

func randomSchemas(f fixture, registry schema.Vhost, r *rand.Rand) {
	ctx, id := f.t.Context(), 1000
	add := func(subject string, version int, s schema.Schema) {
		id -= 1 + r.IntN(9) // a schema refers to one with a higher ID
		s.ID = id
		_, err := registry.Import(ctx, schema.Version{Subject: subject, Number: version, Deleted: version == 2}, s)
		f.check(err)
	}
	add("z-base", 1, schema.Schema{Type: schema.Avro, Text: `{"type":"record","name":"Base","fields":[]}`})
	add("m-middle", 1, schema.Schema{Type: schema.Avro, Text: `{"type":"record","name":"Middle","fields":[{"name":"b","type":"Base"}]}`,
		References: []schema.Reference{{Name: "Base", Subject: "z-base", Version: 1}}})
	add("a-top", 3, schema.Schema{Type: schema.Avro, Text: `["null","Middle"]`, References: []schema.Reference{{Name: "Middle", Subject: "m-middle", Version: 1}}})
	for version := range 3 {
		add("t0-value", version+1, schema.Schema{Type: schema.JSON, Text: fmt.Sprintf(`{"maxLength": %d}`, version), Metadata: json.RawMessage(`{"properties":{"b":"<1>","a":"2"}}`)})
	}
	f.check(registry.ReserveIDs(ctx, 1000+r.IntN(99)))
	f.check(registry.Configure(ctx, "t0-value", schema.Settings{Level: pick(r, schema.None, schema.Full), Normalize: new(true)}))
	f.check(registry.Configure(ctx, "", schema.Settings{Level: schema.Forward}))
	f.check(registry.SetMode(ctx, "a-top", schema.ReadOnly, false))
	f.check(registry.SetMode(ctx, "", pick(r, schema.ReadOnly, schema.ReadOnlyOverride, ""), false))
}

// setupOf describes a broker's setup without the export's help.
func setupOf(f fixture) map[string]string {
	all := map[string]string{}
	for _, prefix := range setupPrefixes {
		f.Store.Scan(prefix, func(key string, value []byte) bool {
			switch {
			case strings.HasPrefix(key, "quota/e/") || strings.HasPrefix(key, "g/") || strings.HasPrefix(key, "kafka/") || prefix == "user-limit/" ||
				prefix == "schema/" && !strings.HasSuffix(key, "n"):
				all[key] = string(value)
			default: // the key or the value has a random ID
				all["the keys of "+prefix] += "+"
			}
			return true
		})
	}
	for _, v := range f.Table.Vhosts() {
		topics, err := f.Topics.List(v.Name)
		f.check(err)
		for _, t := range topics {
			fields, name := reflect.ValueOf(*t), v.Name+" "+t.Name+" "
			for field := range fields.Type().Fields() {
				// The export makes a queue's type explicit, which the comparison of the exports covers.
				if field.IsExported() && !slices.Contains([]string{"ID", "Shards", "Created", "Arguments", "Adopted", "AdoptedAt"}, field.Name) {
					text, _ := json.Marshal(fields.FieldByIndex(field.Index).Interface())
					all[name+field.Name] = strings.Replace(string(text), "null", "{}", 1)
				}
			}
			all[name+"rest"] = fmt.Sprint(len(t.Shards), t.OwnConfig(), t.ReplicationFactor(), f.Queues.IsPaused(t), len(f.Router.BindingsTo(t)), t.IsExplicit(topic.ConfigAckPolicy), t.WasKafkaTopic())
		}
		for _, p := range f.Policies().Parameters(v.Name) {
			all[v.Name+" "+p.Name] = fmt.Sprint(string(p.Value), links.IsPaused(f.Broker, p))
		}
		all[v.Name+" highest ID"] = fmt.Sprint(f.Schemas.In(v.Name).HighestID())
	}
	return all
}

// entriesOf returns the entries of an export, whose order depends on random IDs.
func entriesOf(f fixture, export string) map[string]string {
	var file map[string]json.RawMessage
	f.check(json.Unmarshal([]byte(export), &file))
	all := map[string]string{}
	for section, raw := range file {
		var entries []json.RawMessage
		_ = json.Unmarshal(raw, &entries) // some fields are no lists
		for _, entry := range entries {
			all[section+" "+string(entry)] = "exported"
		}
	}
	return all
}

func TestExportRestoresARandomSetup(t *testing.T) {
	t.Parallel()
	var requests []string
	for seed := range uint64(5) {
		old, empty := newFixture(t), newFixture(t)
		old.change = func(r *http.Request) {
			requests = append(requests, r.Method+" "+strings.TrimPrefix(r.URL.EscapedPath(), api.Prefix))
		}
		randomSetup(old, rand.New(rand.NewPCG(seed, 0)))
		export := old.want(200, "GET definitions", ``)
		if strings.Contains(export, "polylog_left_out") {
			t.Errorf("seed %d: the export leaves something out: %s", seed, export)
		}
		for _, round := range []string{"the import", "its repetition"} {
			empty.confirming("none").want(200, "POST definitions", export, `{"effects":[]}`)
			want, got := setupOf(old), setupOf(empty)
			maps.Copy(want, entriesOf(old, export))
			maps.Copy(got, entriesOf(empty, empty.want(200, "GET definitions", ``)))
			for _, key := range slices.Concat(slices.Collect(maps.Keys(want)), slices.Collect(maps.Keys(got))) {
				if want[key] != got[key] {
					t.Fatalf("seed %d: after %s, %q is %q, want %q", seed, round, key, got[key], want[key])
				}
			}
		}
		for _, prefix := range setupPrefixes {
			if old.Store.Count(prefix) == 0 {
				t.Errorf("seed %d: the setup has no key with the prefix %s", seed, prefix)
			}
		}
	}
	for _, rt := range allRoutes(nil) {
		form := regexp.MustCompile("^" + rt.Method + " " + regexp.MustCompile(`\{\w+}`).ReplaceAllString(rt.Path, "[^/]+") + "$")
		if rt.Method != get && rt.Method != del && !stateRoutes.MatchString(rt.Path) && !slices.ContainsFunc(requests, form.MatchString) {
			t.Errorf("randomSetup does not call %s %s, and stateRoutes does not have it", rt.Method, rt.Path)
		}
	}
	page, err := os.ReadFile("../../../docs/internals/log-format.md") // e2e/tidy keeps its table complete
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| package | its keys begin with |")
	table, _, _ = strings.Cut(table, "\n\n")
	for _, m := range regexp.MustCompile("(?:` \\||,) `([^`]+)`").FindAllStringSubmatch(table, -1) {
		if !slices.Contains(setupPrefixes, m[1]) && !slices.Contains(statePrefixes, m[1]) {
			t.Errorf("the key prefix %s is in neither setupPrefixes nor statePrefixes", m[1])
		}
	}
}

func TestSettingsThatAQueueOverridesAreNeitherExportedNorImported(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(200, "PATCH polylog/groups/%2F/jobs?setting=share.delivery.count.limit=3", ``)
	before := f.want(200, "GET definitions", ``)
	f.fill("jobs", ``, 0)
	if after := f.want(200, "GET definitions", ``, "which its queue overrides"); strings.Contains(after, `"share.delivery.count.limit":`) {
		t.Errorf("the export has the setting: %s", after)
	}
	f.want(200, "PATCH polylog/groups/%2F/jobs?reset=share.delivery.count.limit", ``)
	f.want(200, "POST definitions?counts=true", before, "was NOT applied")
}

func TestAnImportGivesADeletedIDOnlyToItsOwnSchema(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const file = `{"polylog_schemas":[{"vhost":"/","subject":"s","version":1,"id":7,"schema":"\"%s\""}]}`
	registry := f.Schemas.In("/")
	for range 2 {
		f.want(0, "POST definitions", fmt.Sprintf(file, "int"))
		for _, permanently := range []bool{false, true} {
			_, err := registry.DeleteSubject(t.Context(), "s", permanently)
			f.check(err)
		}
		f.want(400, "POST definitions", fmt.Sprintf(file, "string"), "the id 7 belonged to another schema")
	}
	f.check(registry.SetMode(t.Context(), "", schema.Import, false))
	f.want(0, "POST definitions", fmt.Sprintf(file, "string"))
	f.check(registry.SetMode(t.Context(), "", "", false))
	f.want(0, "POST definitions", fmt.Sprintf(file, "string"))
}

func TestImportLeavesAnExistingTopicAndSaysSo(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const file = `{"polylog_topics":[{"vhost":"/","name":"t","partitions":2,"settings":{"retention.ms":"%s"}}]}`
	f.want(400, "POST definitions", fmt.Sprintf(file, "soon"), "polylog_topics[0]")
	f.want(200, "POST definitions?counts=true", fmt.Sprintf(file, "-1"), `"topics":1`)
	f.want(200, "POST definitions", fmt.Sprintf(file, "1"), "were NOT applied")
	f.want(200, "GET polylog/topics/%2F/t", ``, `"retention.ms":"-1"`)
}

func TestAStreamInAFileAppliesToATopicOfItsName(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT polylog/topics/%2F/events?partitions=2", ``)
	f.want(200, "POST definitions?counts=true", `{"queues":[{"name":"events","vhost":"/","arguments":{"x-queue-type":"stream"}}]}`)
	f.want(200, "GET definitions", ``, `"stream":true`)
}
