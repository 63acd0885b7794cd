package server

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// registryBroker is a broker with a schema registry.
type registryBroker struct{ *broker }

func launchRegistry(t *testing.T) registryBroker {
	return registryBroker{launch(t, Options{Config: configure(t, settings{"schemas.listen": "127.0.0.1:0"})})}
}

// client returns franz-go's client. A user's password is its name.
func (b registryBroker) client(user, prefix string) *sr.Client {
	c, err := sr.NewClient(sr.URLs("http://"+b.Addresses()["schemas"]+prefix), sr.BasicAuth(user, user))
	b.must(err)
	return c
}

func (b registryBroker) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// call sends a request to a listener, as guest unless the user is empty.
func (b registryBroker) call(listener, user, method, path, body string) (status int, answer string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.Addresses()[listener]+path, strings.NewReader(body))
	if b.must(err); user != "" {
		req.SetBasicAuth(user, user)
	}
	res, err := ownClient.Do(req)
	b.must(err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	b.must(err)
	return res.StatusCode, string(text)
}

func (b registryBroker) manage(method, path, body string) string {
	b.t.Helper()
	status, answer := b.call("http", "guest", method, "/api/"+path, body)
	if status/100 != 2 {
		b.t.Fatalf("%s %s: %d %s", method, path, status, answer)
	}
	return answer
}

func (b registryBroker) register(c *sr.Client, subject string, s sr.Schema) sr.SubjectSchema {
	b.t.Helper()
	stored, err := c.CreateSchema(b.t.Context(), subject, s)
	b.must(err)
	return stored
}

func wantRegistryCode(t *testing.T, code int, err error) {
	t.Helper()
	if refusal, is := errors.AsType[*sr.ResponseError](err); !is || refusal.ErrorCode != code {
		t.Errorf("got %v, want the code %d", err, code)
	}
}

var (
	moneyProto = sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Money { int64 cents = 1; }`}
	orderProto = sr.Schema{
		Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; import "money.proto"; message Order { Money total = 1; }`,
		References: []sr.SchemaReference{{Name: "money.proto", Subject: "shared/money", Version: 1}},
	}
)

func TestRegistryServesFranzGo(t *testing.T) {
	t.Parallel()
	b, ctx := launchRegistry(t), t.Context()
	c := b.client("guest", "")
	b.register(c, "shared/money", moneyProto)
	order := b.register(c, "orders-value", orderProto)
	if got, err := c.SchemaByID(ctx, order.ID); err != nil || !reflect.DeepEqual(got.References, orderProto.References) || got.Schema != orderProto.Schema {
		t.Errorf("by id: %+v, %v", got, err)
	}
	if got, err := c.LookupSchema(ctx, "orders-value", orderProto); err != nil || got.ID != order.ID || got.Version != 1 {
		t.Errorf("lookup: %+v, %v", got, err)
	}
	if got, err := c.SchemaReferences(ctx, "shared/money", 1); err != nil || len(got) != 1 || got[0].ID != order.ID {
		t.Errorf("referrers: %+v, %v", got, err)
	}
	if got, err := c.AllSchemas(ctx); err != nil || len(got) != 2 {
		t.Errorf("all: %+v, %v", got, err)
	}
	other := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Order { string total = 1; }`}
	if got, err := c.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), "orders-value", -1, other); err != nil || got.Is || len(got.Messages) != 1 {
		t.Errorf("compatibility: %+v, %v", got, err)
	}
	_, err := c.CreateSchema(ctx, "orders-value", other)
	wantRegistryCode(t, 409, err)
	b.must(c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "orders-value")[0].Err)
	b.register(c, "orders-value", other)

	_, err = c.SchemaByVersion(ctx, "absent", 1)
	wantRegistryCode(t, 40401, err)
	_, err = c.SchemaByVersion(ctx, "orders-value", 3)
	wantRegistryCode(t, 40402, err)
	_, err = c.SchemaByID(ctx, 99)
	wantRegistryCode(t, 40403, err)
	_, err = c.CreateSchema(ctx, "broken", sr.Schema{Schema: `{"type":"nothing"}`})
	wantRegistryCode(t, 42201, err)
	_, err = c.DeleteSubject(ctx, "shared/money", sr.SoftDelete)
	wantRegistryCode(t, 42206, err)
	if status, answer := b.call("schemas", "guest", "GET", "/associations/resources/-/orders", ""); status != 404 || !strings.Contains(answer, `"error_code":404`) {
		t.Errorf("an unknown route: %d %s", status, answer)
	}
}

func TestSchemaIDsSkipTheTimeThatASnapshotMayLack(t *testing.T) {
	t.Parallel()
	c := configure(t, settings{"schemas.listen": "127.0.0.1:0"})
	const hour = 3600
	for i, step := range []struct{ away, least, most int }{{0, 0, 0}, {hour, 1, 1}, {0, 2, 2}, {hour, hour + 3, 2 * hour}} {
		files, _ := filepath.Glob(filepath.Join(c.Data, "*"))
		for _, file := range files {
			if err := os.Chtimes(file, time.Time{}, time.Now().Add(-time.Duration(step.away)*time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		if i == 3 { // a start that ends after it has opened the log
			if err := errors.Join(restored.NoteAbsence(c.Data, time.Now()), os.Chtimes(files[0], time.Time{}, time.Now())); err != nil {
				t.Fatal(err)
			}
		}
		b := registryBroker{launch(t, Options{Config: c})}
		if step.most > 0 {
			schema := sr.Schema{Schema: fmt.Sprintf(`{"type":"fixed","name":"f","size":%d}`, i)}
			if id := b.register(b.client("guest", ""), fmt.Sprint("s", i), schema).ID; id < step.least || id > step.most {
				t.Errorf("%+v: the id is %d", step, id)
			}
		}
		b.must(b.end())
	}
}

func TestRegistryHoldsUsersToTheirRightsAndVhosts(t *testing.T) {
	t.Parallel()
	b, ctx := launchRegistry(t), t.Context()
	b.manage("PUT", "vhosts/shop", "")
	b.manage("PUT", "users/app", `{"password":"app","tags":""}`)
	b.manage("PUT", "permissions/shop/app", `{"configure":"^orders$","write":"","read":""}`)
	b.manage("PUT", "permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	app, text := b.client("app", "/vhosts/shop"), sr.Schema{Schema: `"string"`}
	b.register(app, "orders-value", text)
	_, err := app.CreateSchema(ctx, "bills-value", text)
	wantRegistryCode(t, 40301, err)
	b.register(b.client("guest", "/vhosts/shop"), "bills-value", text)
	b.register(app, "bills-value", text) // it changes nothing
	_, err = app.DeleteSubject(ctx, "bills-value", sr.SoftDelete)
	wantRegistryCode(t, 40301, err)
	wantRegistryCode(t, 40301, app.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone})[0].Err)
	_, err = b.client("app", "").Subjects(ctx)
	wantRegistryCode(t, 40301, err)
	_, err = b.client("guest", "").SchemaByID(ctx, 1)
	wantRegistryCode(t, 40403, err)
	if status, _ := b.call("schemas", "", "GET", "/subjects", ""); status != 401 {
		t.Errorf("without a login: %d", status)
	}

	// A reference would show the fields of another subject, in decoded records and in errors.
	b.register(b.client("guest", "/vhosts/shop"), "shared/money", moneyProto)
	b.register(app, "orders", orderProto)
	b.must(b.views.logins.Table().AddACLs(ctx, "test", []access.ACL{{
		Vhost: "shop", Principal: "app", Host: "*", Kind: access.KindTopic, Name: topic.KafkaName("shared/money"),
		Operation: access.OperationDescribe, Deny: true,
	}}))
	_, err = app.CreateSchema(ctx, "orders", orderProto)
	wantRegistryCode(t, 40301, err)
	_, err = app.LookupSchema(ctx, "orders", orderProto)
	wantRegistryCode(t, 40301, err)
	_, err = app.CheckCompatibility(ctx, "orders", -1, orderProto)
	wantRegistryCode(t, 40301, err)

	b.manage("DELETE", "vhosts/shop", "")
	if left := b.store.Count("schema/"); left != 0 {
		t.Errorf("the deleted vhost has left %d keys", left)
	}
}

func TestNoReferenceAsksAServer(t *testing.T) {
	t.Parallel()
	var asked atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Store(true)
		io.WriteString(w, "{}")
	}))
	defer server.Close()
	c := launchRegistry(t).client("guest", "")
	for text, kind := range map[string]sr.SchemaType{
		`{"$ref":"%s/a.json"}`: sr.TypeJSON, `syntax = "proto3"; import "%s/a.proto";`: sr.TypeProtobuf,
	} {
		_, err := c.CreateSchema(t.Context(), "s", sr.Schema{Type: kind, Schema: fmt.Sprintf(text, server.URL)})
		wantRegistryCode(t, 42201, err)
	}
	if _, err := c.CreateSchema(t.Context(), "s", sr.Schema{Type: sr.TypeJSON, Schema: `{"$schema":"` + server.URL + `/a.json"}`}); err != nil {
		t.Errorf("an unknown dialect: %v", err)
	}
	if asked.Load() {
		t.Error("the registry has asked the server")
	}
}

func TestArgumentsAndPoliciesPinAVersionAndTurnFormatsOff(t *testing.T) {
	b := launchStrict(t, amqp091.Table{"x-schema-version": 1})
	b.manage("PUT", "schemas/config", `{"compatibility":"NONE"}`)
	b.register(b.client("guest", ""), "strict-value", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"string","format":"date"}`})
	want := func(when string, fits ...bool) {
		for i, body := range []string{fitting, `"2026-01-31"`, `"today"`} {
			if b.confirmed("", "strict", text(body)) != fits[i] {
				t.Errorf("%s, %s should fit: %v", when, body, fits[i])
			}
		}
	}
	want("pinned", true, false, false)
	b.alter("strict", topic.ConfigSchemaVersion, new("latest"))
	want("not pinned", false, true, false)
	b.manage("PUT", "policies/%2F/lax", `{"pattern":"^strict$","definition":{"schema-formats":false}}`)
	want("without formats", false, true, true)
}

func TestAUserMayDivertToAMissingTopicOfItsOwn(t *testing.T) {
	t.Parallel()
	b := launchRegistry(t)
	b.manage("PUT", "users/shop", `{"password":"shop","tags":"management"}`)
	b.manage("PUT", "permissions/%2F/shop", `{"configure":"^shop","write":"^shop[.]","read":"^shop"}`)
	for target, isAllowed := range map[string]bool{"shop.bad": true, "shop-unwritable": false, "other": false} {
		p := b.views.logins.Table().Principal(access.Identity{Name: "shop"}, "/", "")
		err := p.AllowDiverting(b.views.topics, access.TopicNamed("shop.orders"), map[string]string{topic.ConfigSchemaInvalid: "divert:" + target})
		if (err == nil) != isAllowed {
			t.Errorf("%s: got %v", target, err)
		}
	}
}

func TestDivertedMessagesNeedReadPermissionOnTheirTopic(t *testing.T) {
	t.Parallel()
	b := launchRegistry(t)
	for _, queue := range []string{"orders", "orders-invalid", "mails", "mails-invalid"} {
		b.manage("PUT", "queues/%2F/"+queue, `{"durable":true}`)
	}
	b.manage("PUT", "policies/%2F/checked", `{"pattern":"^orders$","definition":{"schema-validation":"id"}}`)
	b.manage("PUT", "users/ann", `{"password":"ann","tags":""}`)
	for _, c := range []struct {
		pattern, queue string
		mayRead        bool
	}{{"-", "orders-invalid", false}, {"^orders", "orders-invalid", true}, {"-", "mails-invalid", true}} {
		b.manage("PUT", "permissions/%2F/ann", `{"configure":"","write":"","read":"`+c.pattern+`"}`)
		p := b.views.logins.Table().Principal(access.Identity{Name: "ann"}, "/", "")
		queue := access.FindQueue(b.views.topics, "/", c.queue)
		if err := p.Allow(access.Consume, queue); (err == nil) != c.mayRead || p.May(access.Read, queue) != c.mayRead {
			t.Errorf("with the pattern %q, reading %s gives %v", c.pattern, c.queue, err)
		}
	}
}
