package rabbitmq

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/quota"
	"github.com/polylog-broker/polylog/viewlayer/schema"
	"github.com/polylog-broker/polylog/viewlayer/session"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// ownClient does not use the default transport, whose connections each httptest server closes at
// its end. That can fail a parallel test's request whose answer has no body. Without the timeout,
// a transport sends a large body although the request says that it waits for "100 Continue".
var ownClient = &http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Minute}}

// fixture is the API on a log of its own, and a user who calls it. Every password is "guest".
type fixture struct {
	*stats.Stats
	t         testing.TB
	url, user string
	change    func(*http.Request)
}

func newFixture(t testing.TB) fixture { return newFixtureAt(t, time.Now) }

// newFixtureAt gives topics and queues another clock.
func newFixtureAt(t testing.TB, now func() time.Time) fixture {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	newID := func() topic.ID { return topic.ID([]byte(rand.Text())) }
	spawn := func(f func()) { go f() }
	store, err := logstore.Open(logstore.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, Memory: budget.New(64 << 20)})
	check(err)
	t.Cleanup(func() { check(store.Close()) })
	o := api.Options{Now: time.Now, MessageMax: 1 << 20, Defaults: topic.StandardDefaults, Topics: topic.Open(topic.Options{Store: store, Now: now, NewID: newID, Automatic: true})}
	o.Schemas = schema.Open(schema.Options{Store: store, Now: time.Now, After: time.After, NewID: func() [16]byte { return newID() }})
	cluster := stats.Cluster{Node: "n", ID: "drawn", Self: func(bool) stats.Node { return stats.Node{} }, Clients: new(stream.Registry)}
	o.Logins, err = auth.Open(auth.Options{Store: store, Config: config.Default()})
	check(err)
	o.Quotas, err = quota.Open(quota.Options{Store: store, Now: time.Now, AfterFunc: time.AfterFunc})
	check(err)
	o.Router, err = exchange.Open(t.Context(), exchange.Options{Topics: o.Topics, NewID: newID})
	check(err)
	o.Queues, err = queue.Open(t.Context(), queue.Options{
		Store: store, Topics: o.Topics, Router: o.Router, Node: "n", Now: now, After: time.After, Go: spawn,
	})
	check(err)
	o.Groups, err = group.Open(group.Options{
		Store: store, Now: time.Now, NewID: rand.Text, After: time.After, Wake: func() {}, TopicExists: func(topic.ID) bool { return true },
	})
	check(err)
	o.Queues.AttachReaders(o.Groups.Readers)
	o.Transactions = transaction.New(transaction.Options{Store: store, Topics: o.Topics, Now: time.Now, NewID: rand.Text})
	o.Sessions = session.Open(session.Options{Topics: o.Topics, Router: o.Router, NewID: rand.Text, Now: time.Now, After: time.After, Go: spawn})
	t.Cleanup(o.Sessions.Close)
	s := &stats.Stats{Broker: api.NewBroker(o), Cluster: cluster}
	s.Links = links.NewRunner(links.Options{Broker: s.Broker, IsOwn: func(string) bool { return false }})
	server := httptest.NewServer(s.Handler(allRoutes(s)))
	t.Cleanup(server.Close)
	return fixture{Stats: s, t: t, url: server.URL, user: "guest"}
}

func (f fixture) as(user string) fixture {
	f.user = user
	return f
}

// want sends "METHOD path", and checks the status and that the answer has the texts. The status 0
// stands for any success.
func (f fixture) want(status int, request, body string, texts ...string) string {
	f.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(f.t.Context(), method, f.url+api.Prefix+path, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	if f.user != "" {
		req.SetBasicAuth(f.user, "guest")
	}
	if len(body) > api.BodyMax {
		req.Header.Set("Expect", "100-continue") // or the refusal could break the client's write
	}
	if f.change != nil {
		f.change(req)
	}
	res, err := ownClient.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	ok := err == nil && (res.StatusCode == status || status == 0 && res.StatusCode < 300)
	for _, text := range texts {
		ok = ok && strings.Contains(string(answer), text)
	}
	if !ok {
		f.t.Errorf("%s as %q: %d %s (%v), want %d with %q", request, f.user, res.StatusCode, answer, err, status, texts)
	}
	return string(answer)
}

// guestHash is RabbitMQ 4.2's hash of "guest".
const guestHash = "hQL5q61+UbrD1ImmKANKOB95g+C6ih1jfcIelVCQDQiv/eI+"

// addUser gives a new user this expression three times in the vhost v, or no permission for "-".
func (f fixture) addUser(name, tags, expression string) {
	f.t.Helper()
	f.want(201, "PUT users/"+name, fmt.Sprintf(`{"password_hash":%q,"tags":%q}`, guestHash, tags))
	if expression != "-" {
		f.want(201, "PUT permissions/v/"+name, fmt.Sprintf(`{"configure":%q,"write":%[1]q,"read":%[1]q}`, expression))
	}
}

// allRoutes has the broker's own routes too, because the tests use both kinds together.
func allRoutes(s *stats.Stats) []api.Route { return slices.Concat(Routes(s), polylog.Routes(s)) }
