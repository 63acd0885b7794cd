package rabbitmq

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// socket has nothing but addresses.
type socket struct {
	net.Conn
	peer *net.TCPAddr
}

func (s socket) RemoteAddr() net.Addr { return s.peer }
func (socket) LocalAddr() net.Addr    { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5672} }

// connect adds a client in the vhost v, whose one channel consumes from the queue q.
func connect(a *stats.Stats, t testing.TB, user string, port int) *stream.Client {
	c := &stream.Client{
		Protocol: "AMQP 0-9-1", User: user, Vhost: "v", Conn: socket{peer: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}},
		Close: func(string) {},
		Channels: func() []stream.Channel {
			return []stream.Channel{{Number: 1, Consumers: []stream.Consumer{{Tag: "of-" + user, Queue: "q"}}}}
		},
	}
	if err := a.Cluster.Clients.Add(c); err != nil {
		t.Fatal(err)
	}
	return c
}

// addNodes makes the fixture a cluster with so many further nodes on the same log, and a silent
// one.
func (f fixture) addNodes(n int) (all []*stats.Stats) {
	others, isLive := map[string]*stats.Stats{}, map[string]bool{"silent": true}
	f.Cluster.Others = func() map[string]bool { return isLive }
	f.Cluster.Ask = func(_ context.Context, node string, question []byte) ([]byte, error) {
		if others[node] == nil {
			return nil, errors.New("no answer")
		}
		return others[node].Answer(question), nil
	}
	for i := range n {
		s := &stats.Stats{Broker: f.Broker, Cluster: f.Cluster}
		s.Cluster.Node, s.Cluster.Clients = fmt.Sprint("m", i), new(stream.Registry)
		others[s.Cluster.Node], isLive[s.Cluster.Node] = s, true
		all = append(all, s)
	}
	return append(all, f.Stats)
}

func TestUsersSeeAndCloseOnlyTheirOwnConnections(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	other := f.addNodes(1)[0]
	f.want(201, "PUT vhosts/v", ``)
	f.addUser("ann", "management", ".*")
	f.addUser("bob", "management", ".*")
	f.addUser("outsider", "management", "-")
	f.addUser("watcher", "monitoring", "-")
	connect(other, t, "ann", 1)
	connect(f.Stats, t, "bob", 1)
	ann, watcher := f.as("ann"), f.as("watcher")
	both := url.PathEscape("127.0.0.1:1 -> 127.0.0.1:5672")
	anns, bobs := both+"%20on%20m0", both+"%20on%20n"

	for _, list := range []string{"connections", "channels", "vhosts/v/connections", "vhosts/v/channels"} {
		ann.want(200, "GET "+list+"?page=1&columns=user", ``, `"items":[{"user":"ann"}]`, `"total_count":1`)
		watcher.want(200, "GET "+list+"?page=1", ``, `"total_count":2`)
	}
	ann.want(200, "GET consumers/v", ``, "of-ann", "of-bob")
	f.as("outsider").want(200, "GET consumers?page=1", ``, `"total_count":0`)
	ann.want(200, "GET channels/"+anns+"%20(1)", ``, `"consumer_tag":"of-ann"`)
	for _, path := range []string{
		"connections/" + bobs, "connections/" + bobs + "/channels", "channels/" + bobs + "%20(1)", "channels/" + anns + "%20(2)", "channels/%20(1)",
	} {
		ann.want(404, "GET "+path, ``)
	}
	ann.want(401, "GET connections/username/bob", ``)
	ann.want(404, "DELETE connections/"+bobs, ``)
	ann.want(401, "DELETE connections/username/bob", ``)
	watcher.want(401, "DELETE connections/"+bobs, ``)
	f.want(404, "DELETE connections/"+both, ``) // It is ambiguous.
	if got := f.CountOnOtherNodes(t.Context(), "ann", "v"); got != (stream.Counts{VhostConnections: 1, UserConnections: 1}) {
		t.Errorf("the other nodes have %+v", got)
	}

	ann.want(204, "DELETE connections/"+both, ``)
	watcher.want(200, "GET connections?page=1&columns=user", ``, `"items":[{"user":"bob"}]`)
	f.want(503, "DELETE connections/username/bob", ``, "no answer") // The silent node may have some.
	watcher.want(200, "GET connections?page=1", ``, `"total_count":0`)
}

func TestPagesOfSeveralNodesAreThoseOfTheSortedList(t *testing.T) {
	t.Parallel()
	f, random := newFixture(t), seed.Rand(t)
	nodes := f.addNodes(2)
	type listed struct {
		Port int   `json:"peer_port"`
		Read int64 `json:"recv_oct"`
	}
	var want []listed
	for port := 1000; port < 1200; port++ {
		user := []string{"even", "odd"}[port%2]
		read := connect(nodes[random.IntN(len(nodes))], t, user, port).BytesRead.Add(random.Int64N(20))
		if user == "odd" {
			want = append(want, listed{port, read})
		}
	}
	slices.SortFunc(want, func(a, b listed) int { return cmp.Or(cmp.Compare(b.Read, a.Read), b.Port-a.Port) })
	var got []listed
	for page := 1; page <= 15; page++ {
		var answer struct{ Items []listed }
		text := f.want(200, fmt.Sprint("GET connections?name=ODD&sort=recv_oct&sort_reverse=true&page_size=7&page=", page), ``,
			`"filtered_count":100`, `"total_count":200`, `"page_count":15`)
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			t.Fatal(err)
		}
		got = append(got, answer.Items...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages have\n%v, want\n%v", got, want)
	}
	f.want(400, "GET connections?page=9223372036854775807", ``, "page_out_of_range")
	f.want(400, "GET connections?page=1&name=(&use_regex=true", ``, "the parameter name")
}
