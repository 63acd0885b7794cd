package imports_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/polylog-broker/polylog/e2e/sim"
)

type object = map[string]any

var mockNodes = []string{"rabbit@a", "rabbit@b", "rabbit@c"}

// mockCluster presents a Polylog as three RabbitMQ 3.10 nodes without a cluster name. Node a serves
// the API, and node b serves AMQP. Clients that use the embedded side bypass the mock.
type mockCluster struct {
	side
	front side
	nodeC string // that node's AMQP address

	mu sync.Mutex
	mockState
}

// mockState describes how the mock's responses differ from those of a healthy cluster.
type mockState struct {
	isDown        bool              // node c; its consumers have the tag "dead"
	isPartitioned bool              // node a reports a partition
	isTenant      bool              // the user has only the tag policymaker
	queues        map[string]object // fields that replace those of the listed queues
	unbound       string            // a queue whose bindings are not listed
	crashed       string            // a quorum queue with one live replica, which only its status shows
	hidesPolicyIf string            // a queue's policy is omitted if the query contains this
	silent        string            // a queue whose passive declaration blocks its channel
}

var onStoppedNode = object{"state": "down", "node": "rabbit@c"}

func startMockCluster(t *testing.T) *mockCluster {
	t.Parallel()
	sim.Only(t, 1)
	m := &mockCluster{side: startPolylog(t)}
	api := httptest.NewServer(m)
	t.Cleanup(api.Close)
	m.front, m.nodeC = side{t, m.listen("rabbit@b.example"), api.Listener.Addr().String()}, m.listen("rabbit@c.example")
	return m
}

func (m *mockCluster) listen(clusterName string) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(m.t, err)
	m.t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go m.serveAMQP(conn, clusterName)
		}
	}()
	return listener.Addr().String()
}

func (m *mockCluster) set(s mockState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mockState = s
}

func (m *mockCluster) state() mockState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mockState
}

func (m *mockCluster) importTo(here side, flags string) *command {
	return startCommand(m.t, fmt.Sprintf("import rabbitmq %s -amqp amqp://%s -http %s %s", m.front.http, m.front.amqp, here.http, flags))
}

func (m *mockCluster) join(here side) *command { return m.importTo(here, "-follow -both").says(joined) }

func (m *mockCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s, path := m.state(), strings.Split(strings.TrimPrefix(r.URL.EscapedPath(), "/api/"), "/")
	if s.isTenant && (slices.Contains([]string{"nodes", "definitions", "users", "permissions"}, path[0]) ||
		path[0] == "vhosts" && len(path) > 1 && !slices.Contains(path, "connections")) {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if len(path) == 5 && path[1] == "quorum" && path[3] == s.crashed {
		fmt.Fprint(w, `[{"Raft State":"noproc"},{"Raft State":"pre_vote"},{"Raft State":"noproc"}]`)
		return
	}
	if slices.Contains(path, "protocol-listener") { // like RabbitMQ without plugins
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	out := r.Clone(r.Context())
	out.URL.Scheme, out.URL.Host, out.Host, out.RequestURI = "http", m.http, m.http, ""
	out.Header.Del("Accept-Encoding")
	res, err := http.DefaultClient.Do(out)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	defer res.Body.Close()
	w.WriteHeader(res.StatusCode)
	var answer any
	if json.NewDecoder(res.Body).Decode(&answer) != nil {
		return
	}
	if res.StatusCode == http.StatusOK {
		answer = s.rewrite(path[0], answer)
	}
	if o, is := answer.(object); is && s.hidesPolicyIf != "" && strings.Contains("?"+r.URL.RawQuery, s.hidesPolicyIf) {
		delete(o, "effective_policy_definition")
	}
	_ = json.NewEncoder(w).Encode(answer) // the importer reports a broken response
}

func (s mockState) rewrite(route string, answer any) any {
	if route == "nodes" {
		nodes := []object{{"name": mockNodes[0], "running": true}, {"name": mockNodes[1], "running": true}, {"name": mockNodes[2], "running": !s.isDown}}
		if s.isPartitioned {
			nodes[0]["partitions"] = mockNodes[2:]
		}
		return nodes
	}
	if list, is := answer.([]any); is {
		return slices.DeleteFunc(list, func(entry any) bool { return s.rewrite(route, entry) == nil })
	}
	switch o := answer.(object); {
	case route == "overview":
		return object{"product_name": "RabbitMQ", "rabbitmq_version": "3.10.8", "cluster_name": "rabbit@a.example", "node": mockNodes[0], "listeners": o["listeners"]}
	case route == "whoami" && s.isTenant:
		o["tags"] = []string{"policymaker"}
	case route == "vhosts" && o["cluster_state"] != nil:
		o["cluster_state"] = object{mockNodes[0]: "running", mockNodes[1]: "running", mockNodes[2]: "running"}
	case route == "bindings" && o["destination"] == s.unbound, route == "consumers" && s.isDown && o["consumer_tag"] == "dead":
		return nil
	case route == "definitions":
		for _, q := range o["queues"].([]any) {
			delete(q.(object), "type")
			s.rewrite("queues", q)
		}
	case route == "queues":
		if o["type"] == "quorum" {
			o["leader"], o["members"], o["online"] = mockNodes[0], mockNodes, mockNodes
		}
		maps.Copy(o, s.queues[fmt.Sprint(o["name"])])
	}
	return answer
}

func (m *mockCluster) serveAMQP(client net.Conn, clusterName string) {
	defer client.Close()
	server, err := net.Dial("tcp", m.amqp)
	if err != nil {
		return
	}
	defer server.Close()
	if _, err := io.CopyN(server, client, 8); err != nil || readFrame(server) == nil {
		return
	}
	go func() {
		defer client.Close()
		long := func(s string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }
		start := "\x00\x0a\x00\x0a\x00\x09" + long("\x0ccluster_nameS"+long(clusterName)) + long("PLAIN") + long("en_US")
		_, _ = io.Copy(client, io.MultiReader(strings.NewReader("\x01\x00\x00"+long(start)+"\xce"), server)) // either end may close
	}()
	isBlocked := map[uint16]bool{}
	for frame := readFrame(client); frame != nil; frame = readFrame(client) {
		channel, silent := binary.BigEndian.Uint16(frame[1:]), m.state().silent
		passiveDeclare := fmt.Appendf(nil, "\x00\x32\x00\x0a\x00\x00%c%s\x01", len(silent), silent)
		if isBlocked[channel] = isBlocked[channel] || bytes.HasPrefix(frame[7:], passiveDeclare); !isBlocked[channel] {
			_, _ = server.Write(frame) // the other direction notices a closed connection
		}
	}
}

// readFrame returns nil at the end of the connection.
func readFrame(r io.Reader) []byte {
	var frame bytes.Buffer
	if _, err := io.CopyN(&frame, r, 7); err != nil {
		return nil
	}
	if _, err := io.CopyN(&frame, r, int64(binary.BigEndian.Uint32(frame.Bytes()[3:]))+1); err != nil {
		return nil
	}
	return frame.Bytes()
}
