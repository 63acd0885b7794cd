package rabbitmq

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// Only an administrator or a holder of a right changes anything, and only wildcards carry rights.
func TestEveryRouteNamesWhatItNeeds(t *testing.T) {
	t.Parallel()
	for _, rt := range allRoutes(nil) {
		if !slices.Contains([]string{anyUser, policymaker, monitor, admin}, rt.Tag) {
			t.Errorf("%s %s needs no tag", rt.Method, rt.Path)
		}
		changes := slices.ContainsFunc(rt.Needs, func(n api.Need) bool { return n.Right&^access.Describe != 0 })
		if rt.Method != http.MethodGet && rt.Tag != admin && rt.Tag != policymaker && !changes && !rt.Own {
			t.Errorf("%s %s needs no right", rt.Method, rt.Path)
		}
		for _, n := range rt.Needs {
			if !strings.Contains(rt.Path, "{vhost}") || !strings.Contains(rt.Path, "{"+n.On+"}") {
				t.Errorf("%s %s has no wildcard for its right on %s", rt.Method, rt.Path, n.On)
			}
		}
	}
}

func TestEveryRouteRefusesWhoLacksWhatItNeeds(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", ``)
	f.want(201, "PUT queues/v/x", `{}`)
	f.want(201, "PUT exchanges/v/x", `{}`)
	f.addUser("untagged", "", ".*")
	f.addUser("outsider", "management", "-")
	f.addUser("rightless", "management", "")
	f.addUser("watcher", "monitoring", "")
	for _, rt := range allRoutes(nil) {
		parts := strings.Split(strings.Replace(rt.Path, "{vhost}", "v", 1), "/")
		for i, part := range parts {
			if part[0] == '{' {
				parts[i] = "x"
			}
		}
		refused := []string{"", "nobody", "untagged"}
		changes := rt.Method != http.MethodGet && !rt.Own // see TestUsersSeeAndCloseOnlyTheirOwnConnections
		if rt.Tag != anyUser || strings.Contains(rt.Path, "{vhost}") {
			refused = append(refused, "outsider")
		}
		if rt.Tag != anyUser || changes {
			refused = append(refused, "rightless")
		}
		if rt.Tag == admin || rt.Tag == policymaker || changes {
			refused = append(refused, "watcher")
		}
		for _, user := range refused {
			f.as(user).want(401, rt.Method+" "+strings.Join(parts, "/"), `{}`)
		}
	}
}

func TestBrowsersCannotBeUsedAgainstTheBroker(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.change = func(r *http.Request) { r.Header.Set("Origin", "https://elsewhere.example") }
	f.want(403, "PUT vhosts/v", ``)
	f.change = func(r *http.Request) { r.Host = "rebound.example:15672" }
	f.want(401, "GET whoami", ``)
	f.change = func(r *http.Request) { r.Host = "rabbitmq:15672" }
	f.want(200, "GET whoami/", ``, `"name":"guest"`)
}

func TestUsersAndPermissions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT vhosts/v", `{"description":"d","tags":"a, b"}`)
	f.want(200, "GET vhosts/v", ``, `"tags":["a","b"]`)
	f.addUser("app", "management", "^app")
	f.want(204, "PATCH polylog/users/app", `{"tags":["monitoring"]}`)
	f.as("app").want(200, "GET whoami", ``, `["monitoring"]`)
	f.want(400, "PUT users/app", `{"password":"x"}`, "'tags' is missing")
	f.want(400, "PUT users/app", `{"tags":"","password":hunter2}`,
		`"not valid JSON at line 1, column 23: names and strings need double quotes, and true, false and null are in lower case"`)
	f.want(413, "PUT users/app", strings.Repeat(" ", api.BodyMax+1))
	f.want(400, "PUT permissions/v/app", `{"configure":"(","write":"","read":""}`)
	f.want(400, "PUT permissions/absent/app", `{"configure":"","write":"","read":""}`)
	f.want(201, "PUT topic-permissions/v/app", `{"exchange":"amq.topic","write":"^a","read":"^b"}`)
	f.want(200, "GET users/app/topic-permissions", ``, `"write":"^a"`)
	f.want(404, "GET permissions//app", ``)
	f.want(405, "POST users/app", ``)

	app := f.as("app")
	app.want(201, "PUT queues/v/app.q", `{}`)
	app.want(401, "PUT queues/v/app.r", `{"arguments":{"x-dead-letter-exchange":"amq.direct"}}`)
	f.want(201, "PUT queues/v/other", `{}`)
	app.want(401, "POST exchanges/v/amq.default/publish", `{"routing_key":"other","payload":"","payload_encoding":"string"}`)
	f.want(204, "DELETE users/app", ``)
	app.want(401, "GET whoami", ``)
}

func TestTopologyMessagesAndLists(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.want(201, "PUT queues/%2F/a%2Fb", `{"durable":"true","arguments":{"x-message-ttl":6e5}}`)
	f.want(204, "PUT queues/%2F/a%2Fb", `{"durable":true,"arguments":{"x-message-ttl":600000}}`)
	f.want(400, "PUT queues/%2F/a%2Fb", `{"durable":true}`, "inequivalent")
	f.want(201, "PUT queues/%2F/z", ``)
	f.want(201, "POST bindings/%2F/e/amq.topic/q/a%2Fb", `{"routing_key":"a.#"}`)
	f.want(200, "GET queues/%2F/a%2Fb/bindings", ``, `"properties_key":"a.%23"`, `"source":""`)
	for range 3 {
		f.want(200, "POST exchanges/%2F/amq.topic/publish",
			`{"routing_key":"a.1","payload":"/wA=","payload_encoding":"base64","properties":{"headers":{"n":1}}}`, `"routed":true`)
	}
	f.want(200, "POST queues/%2F/a%2Fb/get", `{"count":9,"ackmode":"ack_requeue_true","encoding":"auto"}`, `"payload":"/wA="`, `"headers":{"n":1}`)
	f.want(200, "POST queues/%2F/a%2Fb/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, `"message_count":2`)
	f.want(200, "GET queues?sort=messages&columns=name,messages&page=2&page_size=1", ``, `"items":[{"messages":2,"name":"a/b"}]`, `"page_count":2`)
	f.want(200, "GET queues?page=1&name=Z&columns=name", ``, `[{"name":"z"}]`, `"total_count":2`)
	f.want(400, "GET queues?page=9", ``)
	f.want(400, "DELETE queues/%2F/a%2Fb?if-empty=true", ``)
	f.want(204, "DELETE queues/%2F/a%2Fb/contents", ``)
	f.want(204, "DELETE bindings/%2F/e/amq.topic/q/a%2Fb/a.%23", ``)
	f.want(404, "DELETE bindings/%2F/e/amq.topic/q/a%2Fb/a.%2523", ``)
	f.want(204, "DELETE queues/%2F/a%2Fb?if-empty=true", ``)
	f.want(404, "GET queues/%2F/a%2Fb", ``, "Object Not Found")
}
