package server

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/rabbitmq"
)

// ownClient does not use the default transport, whose connections each httptest server closes at
// its end. That can fail a parallel test's request whose answer has no body.
var ownClient = &http.Client{Transport: http.DefaultTransport.(*http.Transport).Clone()}

var recordAnswers = flag.Bool("record", false, "write the answers of the HTTP routes to "+answersFile)

const (
	answersFile   = "testdata/answers.txt"
	answersSecret = "the-secret-of-this-test"
)

// allRoutes returns "METHOD /path" for each row of the route tables.
func allRoutes() []string {
	var all []string
	for command := range polylog.Commands {
		all = append(all, "POST "+command)
	}
	for _, rt := range slices.Concat(rabbitmq.Routes(nil), polylog.Routes(nil)) {
		all = append(all, rt.Method+" /api/"+rt.Path)
	}
	slices.Sort(all)
	return append(all, "POST /queue/unknown", "POST /topic/unknown", "GET /api/unknown", "POST /api/whoami")
}

// scene is the requests that make the objects on which each route is tried.
var scene = [][2]string{
	{"POST /api/definitions", `{"vhosts":[{"name":"v","limits":{"max-queues":9}}],
		"users":[{"name":"u","tags":"","limits":{"max-channels":9}}],
		"permissions":[{"user":"guest","vhost":"v","configure":".*","write":".*","read":".*"},
			{"user":"u","vhost":"v","configure":"","write":"","read":""},
			{"user":"few","vhost":"v","configure":"^$","write":"^$","read":"^q$"}],
		"topic_permissions":[{"user":"u","vhost":"v","exchange":"x","write":"a","read":"b"}],
		"global_parameters":[{"name":"p","value":1},{"name":"cluster_name","value":"c"}],
		"policies":[{"vhost":"v","name":"p","pattern":"^q","definition":{"max-length":9}}],
		"parameters":[{"vhost":"v","component":"operator_policy","name":"p","value":{"pattern":"^z","definition":{"max-length":8}}}],
		"queues":[{"vhost":"v","name":"q","durable":true,"arguments":{"x-ack-policy":"retain"}}],
		"exchanges":[{"vhost":"v","name":"x","type":"topic","durable":true},{"vhost":"v","name":"y","durable":true}],
		"bindings":[{"vhost":"v","source":"x","destination":"q","destination_type":"queue","routing_key":"k"},
			{"vhost":"v","source":"x","destination":"y","destination_type":"exchange","routing_key":"k"}]}`},
	{"POST /api/exchanges/v/x/publish", `{"routing_key":"k","payload":"<a>","payload_encoding":"string"}`},
	{"POST /api/polylog/groups/v/g/reset/q?to=earliest", ``},
	{"POST /api/polylog/imports/v/topic", `{"name":"t","source":"s","partitions":1}`},
	{"POST /api/polylog/imports/v/retained", `[{"Topic":"bQ==","Payload":"YQ==","Retain":true}]`},
}

// sceneNames are the values of the wildcards. The scene has no connections and no sessions.
var sceneNames = map[string]string{
	"vhost": "v", "user": "u", "queue": "q", "topic": "q", "exchange": "x", "destination": "y", "key": "k", "group": "g",
	"name": "p", "component": "operator_policy", "mqtt_topic": "m", "partition": "0", "offset": "0", "node": "n",
	"flag": "quorum_queue", "within": "1", "unit": "days", "port": "1", "protocol": "amqp",
	"connection": "c", "channel": "c%20(1)", "client": "c", "link": "p", "kind": "group",
}

// inputs are the query and the body that a route needs. The first pattern that matches decides.
var inputs = []struct{ route, query, body string }{
	{`^GET .*/route$`, "routing_key=k", ``},
	{`^PUT .*/pairing$`, "topic-per=key", ``},
	{`/tail$`, "from=earliest", ``},
	{`/trace`, "id=k", ``},
	{`/(replay|drop)$`, "offset=0", ``},
	{`/move$`, "to-group=h", ``},
	{`/reset`, "to=latest", ``},
	{`^PATCH .*/topics/|/topic/set`, "setting=retention.ms=1000000", ``},
	{`^(POST|DELETE) .*/topics/.*/bindings|bind$`, "exchange=x&key=k", ``},
	{`^(GET|DELETE) `, "", ``},
	{`/bulk-delete`, "", `{"users":["u"]}`},
	{`/users/`, "", `{"tags":"monitoring"}`},
	{`permissions/`, "", `{"exchange":"x","configure":"","write":"w","read":"r"}`},
	{`/mosquitto-acl`, "", "user u\ntopic read dry/run\n"},
	{`/mosquitto-users`, "", "u:$6$" + strings.Repeat("A", 16) + "$" + strings.Repeat("A", 86) + "==\n"},
	{`/get$`, "", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`},
	{`/publish$`, "", `{"routing_key":"k","payload":"","payload_encoding":"string"}`},
	{`/api/(queues|exchanges)/`, "", `{"type":"topic","durable":true,"arguments":{"x-ack-policy":"retain"}}`},
	{`/definitions`, "", `{"queues":[{"vhost":"v","name":"r"}],"other":1}`},
	{`policies/`, "", `{"pattern":"^q","definition":{"max-length":5}}`},
	{`/parameters/`, "", `{"value":{"pattern":"^q","definition":{"max-length":5}}}`},
	{`-limits/|/global-parameters/|/cluster-name`, "", `{"name":"d","value":5}`},
	{`/imports/.*/(topic|finish|reopen|back-records)`, "", `{"name":"t","source":"s","partitions":1}`},
	{`/imports/.*/messages`, "", `{"queue":"q","token":"AAAAAAAAAAAAAAAAAAAAAA=="}`},
	{`/imports/.*/agreed`, "", `{"source":"s","items":["i"]}`},
	{`/imports/.*/report`, "", `{"kind":"kafka","ended":true}`},
	{`/imports/`, "", `[]`},
}

// attempt is one way to call a route.
type attempt struct {
	name, user  string
	query, body string // they are added to the query, and replace the body
	absent      string // matches the wildcards whose objects do not exist
}

var attempts = []attempt{
	{name: "admin", user: "guest"},
	{name: "few", user: "few"},
	{name: "monitor", user: "monitor"},
	{name: "nobody"},
	{name: "secret", user: answersSecret},
	{name: "absent", user: "guest", absent: "user|queue|topic|exchange|group|name|node|flag"},
	{name: "few-absent", user: "few", absent: "queue|topic|exchange|group"},
	{name: "no-vhost", user: "guest", absent: "vhost"},
	{name: "bad-body", user: "guest", body: `{"a":`},
	{name: "unknown", user: "guest", query: "unknown=1"},
	{name: "dry-run", user: "guest", query: "dry-run=true"},
}

// commandNames returns the parameters that stand for wildcards in a route outside /api/.
func commandNames(path string) string {
	switch {
	case strings.HasSuffix(path, "/list"):
		return "vhost={vhost}"
	case path == "/group/reset" || path == "/group/redrive":
		return "vhost={vhost}&group={group}&topic={topic}"
	}
	kind := strings.Split(path, "/")[1]
	return "vhost={vhost}&" + kind + "={" + kind + "}"
}

var wildcard = regexp.MustCompile(`\{\w+\}`)

// request returns "METHOD /path?query", and false if the attempt does not fit the route.
func (a attempt) request(route, needs string) (request string, ok bool) {
	query := []string{a.query, needs}
	if _, path, _ := strings.Cut(route, " "); !strings.HasPrefix(path, "/api/") {
		query = append(query, commandNames(path))
	}
	ok = a.absent == ""
	request = wildcard.ReplaceAllStringFunc(route+"?"+strings.Join(query, "&"), func(name string) string {
		name = strings.Trim(name, "{}")
		switch {
		case slices.Contains(strings.Split(a.absent, "|"), name):
			ok = true
			return "absent"
		case name == "name" && strings.Contains(route, "-limits/"):
			return "max-connections"
		}
		return sceneNames[name]
	})
	return request, ok
}

func (b *broker) send(user, request, body string) (*http.Response, []byte) {
	b.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(b.t.Context(), method, "http://"+b.Addresses()["http"]+target, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	if user == answersSecret {
		req.Header.Set("Authorization", "Bearer "+user)
	} else if user != "" {
		req.SetBasicAuth(user, "guest")
	}
	res, err := ownClient.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return res, text
}

// setScene removes what a route may have made or changed, and makes the scene again.
func (b *broker) setScene() {
	for _, path := range []string{
		"vhosts/v/deletion/protection", "vhosts/v", "vhosts/absent", "users/u", "users/absent", "global-parameters/absent",
	} {
		b.send("guest", "DELETE /api/"+path, ``)
	}
	for _, step := range scene {
		if res, text := b.send("guest", step[0], step[1]); res.StatusCode >= 300 {
			b.t.Fatalf("%s: %s", step[0], text)
		}
	}
}

var (
	// A stalled machine changes which of these fields exist, or what they hold.
	volatileField = regexp.MustCompile(`^(idle_since|problems|os_pid|ports?|password_hash|polylog_scram_credentials)$|_ms$|rate$|bytes$`)
	// These routes answer with what they have found in a second, or with a description of all routes.
	volatileRoute = regexp.MustCompile(`/tail$|/trace|^GET .*/(messages|dead-letters|openapi.json|disk|history)$|/(delayed|dead-letters)/`)
)

// mask removes the volatile fields. It sets all numbers to 0 if they are counters.
func mask(v any, isCounter bool) any {
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			v[name] = mask(field, isCounter)
		}
		if v["starts"] != nil { // an import's state has the random id of its topic
			delete(v, "id")
		}
		if v["name"] == "internal_cluster_id" { // it is random
			delete(v, "value")
		}
		maps.DeleteFunc(v, func(name string, _ any) bool { return volatileField.MatchString(name) })
	case []any:
		for i := range v {
			v[i] = mask(v[i], isCounter)
		}
	case float64:
		if isCounter {
			return 0
		}
	}
	return v
}

// shape names the fields of an object, or of a list's first member.
func shape(v any) string {
	switch v := v.(type) {
	case map[string]any:
		return "{" + strings.Join(slices.Sorted(maps.Keys(v)), " ") + "}"
	case []any:
		if len(v) > 0 {
			return fmt.Sprintf("%d of %s", len(v), shape(v[0]))
		}
	}
	return fmt.Sprint(v)
}

// describeAnswer returns the status, the headers that clients read, and the body or its shape.
func describeAnswer(route string, res *http.Response, body []byte) string {
	const shownMax = 300
	text := fmt.Sprint(res.StatusCode)
	for _, name := range []string{"Location", "Allow", "WWW-Authenticate", "Polylog-Warning"} {
		if value := res.Header.Get(name); value != "" {
			text += " (" + name + ": " + value + ")"
		}
	}
	var v any
	if res.Header.Get("Content-Type") != "application/json" || json.Unmarshal(body, &v) != nil {
		return strings.TrimSpace(text + " " + string(body))
	}
	if o, _ := v.(map[string]any); o["error"] != nil {
		return fmt.Sprintf("%s %s: %s", text, o["error"], o["reason"])
	}
	v = mask(v, strings.HasPrefix(route, "GET ") && !strings.Contains(route, "/polylog/"))
	body, _ = json.Marshal(v)
	if len(body) > shownMax || volatileRoute.MatchString(route) {
		return text + " " + shape(v)
	}
	return text + " " + string(body)
}

// tryRoute returns a line for each different answer, with the attempts that got it. It leaves out
// an attempt that got its usual answer.
func (b *broker) tryRoute(route string, usual map[string]string) string {
	var query, body string
	for _, in := range inputs {
		if regexp.MustCompile(in.route).MatchString(route) {
			query, body = in.query, in.body
			break
		}
	}
	var answers []string
	names := map[string][]string{}
	for _, a := range attempts {
		request, ok := a.request(route, query)
		if !ok {
			continue
		}
		res, text := b.send(a.user, request, cmp.Or(a.body, body))
		if res.StatusCode < 300 && !strings.HasPrefix(route, "GET ") {
			b.setScene()
		}
		answer := strings.ReplaceAll(describeAnswer(route, res, text), "user '"+a.user+"'", "the user")
		if answer == usual[a.name] {
			continue
		}
		if names[answer] == nil {
			answers = append(answers, answer)
		}
		names[answer] = append(names[answer], a.name)
	}
	var lines strings.Builder
	for _, answer := range answers {
		fmt.Fprintf(&lines, "\t%s: %s\n", strings.Join(names[answer], " "), answer)
	}
	return lines.String()
}

// After a deliberate change, or for a new route: go test ./gateway/server -run TestRoutesAnswer -record
func TestRoutesAnswerAsRecorded(t *testing.T) {
	t.Parallel()
	b := launch(t, Options{Config: configure(t, settings{"node": "n", "http.secret": answersSecret, "sync.policy": "os"})})
	b.send("guest", "PUT /api/users/few", `{"tags":"management","password":"guest"}`)
	b.send("guest", "PUT /api/users/monitor", `{"tags":"monitoring","password":"guest"}`)
	b.setScene()
	usual := map[string]string{
		"secret":   "401 not_authorised: the login was refused; the broker's log says why",
		"no-vhost": "404 Object Not Found: Not Found",
	}
	got := map[string]string{}
	var all []string
	for _, route := range allRoutes() {
		realm := "Polylog"
		if strings.Contains(route, " /api/") && !strings.Contains(route, " /api/polylog/") {
			realm = "RabbitMQ Management"
		}
		usual["nobody"] = `401 (WWW-Authenticate: Basic realm="` + realm + `") not_authorised: ` +
			"a login is needed: a user's name and password, or a bearer token"
		got[route] = b.tryRoute(route, usual)
		all = append(all, route+"\n"+got[route])
	}
	if *recordAnswers {
		if err := os.WriteFile(answersFile, []byte(strings.Join(all, "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(answersFile)
	if err != nil {
		t.Fatal(err)
	}
	for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		route, want, _ := strings.Cut(entry+"\n", "\n")
		if got[route] != want {
			t.Errorf("%s answers\n%sand the record says\n%s", route, got[route], want)
		}
		delete(got, route)
	}
	for route := range got {
		t.Errorf("%s has no recorded answer", route)
	}
}
