package stomp

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These tests need a node that lags at an exact moment, a full disk, or a look inside. They
// run in bubbles of testing/synctest. What a client can bring about alone is tested in e2e.

const segmentBytes = 1 << 20

// node is a server with its views.
type node struct {
	*Server
	t     *testing.T
	order *logtest.Order
	disk  *vfs.Mem
}

// anybody admits clients without a login.
type anybody struct {
	access.Logins
	table *access.Table
}

func (a anybody) Table() *access.Table { return a.table }

func (anybody) Anonymous(access.Client) access.Identity {
	return access.Identity{Name: access.AnonymousName, Anonymous: true}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode starts a node that follows an order, or a single node if that is nil.
func startNode(t *testing.T, name string, order *logtest.Order) *node {
	disk := vfs.NewMem()
	o := logstore.Options{FS: disk, Dir: "log", SegmentBytes: segmentBytes, Memory: budget.New(64 << 20)}
	if order != nil {
		o.Sequencer = order
	}
	store, err := logstore.Open(o)
	must(t, err)
	newID := func() (id topic.ID) {
		rand.Read(id[:]) // crypto/rand does not fail
		return id
	}
	topics := topic.Open(topic.Options{Store: store, Now: time.Now, NewID: newID})
	router, err := exchange.Open(t.Context(), exchange.Options{Topics: topics, NewID: newID})
	must(t, err)
	queues, err := queue.Open(t.Context(), queue.Options{
		Store: store, Topics: topics, Router: router, Node: name, Epoch: uint64(name[0]), Shared: order != nil,
		Now: time.Now, After: time.After, Go: func(f func()) { go f() },
	})
	must(t, err)
	table, err := access.Open(access.Options{
		Store: store, Now: time.Now, AfterFunc: time.AfterFunc, Anonymous: access.AnonymousOptions{Allowed: []string{"stomp"}},
	})
	must(t, err)
	n := &node{t: t, order: order, disk: disk, Server: New(Options{
		Store: store, Router: router, Queues: queues, Logins: anybody{table: table}, Clients: new(stream.Registry), Node: name, Now: time.Now,
		Anonymous: func(net.Conn) bool { return true },
		Limits: Limits{
			MessageMax: 1 << 20, PublishBytes: 1 << 20, WriteBytes: 4 << 10, UnackedMax: 100,
			HandshakeTimeout: time.Hour, WriteTimeout: time.Hour, CloseTimeout: 5 * time.Second,
		},
	})}
	t.Cleanup(func() {
		must(t, errors.Join(n.Drain(context.Background()), queues.Close(context.Background()), store.Close()))
	})
	return n
}

// heal ends what a test has done to the node.
func (n *node) heal() {
	n.disk.SetCapacity(-1)
	if n.order != nil {
		n.order.Mend()
	}
}

// single runs a test with a single node.
func single(t *testing.T, test func(*testing.T, *node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, startNode(t, "a", nil)) })
}

// lagging runs a test with two nodes. The order of the second can be held.
func lagging(t *testing.T, test func(t *testing.T, current, behind *node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		order := logtest.New()
		test(t, startNode(t, "a", order), startNode(t, "b", order.Node()))
	})
}

// ready returns the number of messages in a queue.
func (n *node) ready(name string) int64 {
	n.t.Helper()
	must(n.t, n.o.Router.CatchUp(n.t.Context()))
	q, err := n.o.Queues.Find("/", name, "")
	must(n.t, err)
	ready, err := q.Ready()
	must(n.t, err)
	return ready
}

// peer is a client over a pipe.
type peer struct {
	t      *testing.T
	sock   net.Conn
	parser wire.Parser
	served *connection
}

func (n *node) connect(headers ...string) *peer {
	ours, theirs := net.Pipe()
	p := &peer{t: n.t, sock: ours, parser: wire.Parser{Version: wire.V12, FromServer: true, BodyMax: 1 << 20}, served: newConnection(n.Server, theirs)}
	var serving sync.WaitGroup
	serving.Go(func() {
		defer theirs.Close()
		p.served.run()
	})
	n.t.Cleanup(func() {
		n.heal()
		ours.Close()
		serving.Wait()
	})
	p.write(strings.Join(append([]string{"CONNECT accept-version:1.2"}, headers...), " "))
	p.expect("CONNECTED")
	return p
}

// write sends frames at once, and waits until the broker rests. A frame is its command, its headers
// and, behind a semicolon, its body.
func (p *peer) write(frames ...string) {
	p.t.Helper()
	var all strings.Builder
	for _, f := range frames {
		head, body, _ := strings.Cut(f, ";")
		all.WriteString(strings.ReplaceAll(head, " ", "\n") + "\n\n" + body + "\x00")
	}
	_, err := io.WriteString(p.sock, all.String())
	must(p.t, err)
	synctest.Wait()
}

// expect demands frames, each with a command and perhaps the id of a receipt.
func (p *peer) expect(frames ...string) {
	p.t.Helper()
	must(p.t, p.sock.SetReadDeadline(time.Now().Add(time.Minute)))
	for _, want := range frames {
		var f *wire.Frame
		for b := make([]byte, 1); f == nil; {
			_, err := p.sock.Read(b)
			must(p.t, err)
			_, f, err = p.parser.Feed(b)
			must(p.t, err)
		}
		if got := strings.TrimSpace(f.Command + " " + f.Text("receipt-id")); got != want {
			p.t.Fatalf("got %s %q, want %s", got, f.Body, want)
		}
		p.parser.Forget()
	}
}
