package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/cli/stompclient"
	"github.com/polylog-broker/polylog/internal/printable"
	"github.com/polylog-broker/polylog/protocols/stomp/wire"
)

func init() {
	stompclient.NewDriver = func(l stompclient.Load) (any, error) { return newSTOMP(l) }
}

// stomp drives a broker through STOMP. Each message is persistent, and has a receipt. It goes to a
// queue whose consumers acknowledge, or with Load.Broadcast to a topic whose subscribers do not.
type stomp struct {
	stompclient.Load
	nodes    []*url.URL
	backlogs []backlog // one per producer of the current round
}

var stompPorts = map[string]string{"stomp": "61613", "stomps": "61614"}

func newSTOMP(l stompclient.Load) (*stomp, error) {
	s := &stomp{Load: l}
	for _, text := range nodesIn(l.URL) {
		u, err := url.Parse(text)
		if err != nil || stompPorts[u.Scheme] == "" || u.Hostname() == "" {
			return nil, fmt.Errorf("%q is not of the form stomp://user:password@host:port/vhost", printable.URL(text))
		}
		u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), stompPorts[u.Scheme]))
		u.User = cmp.Or(u.User, url.UserPassword("guest", "guest"))
		s.nodes = append(s.nodes, u)
	}
	if l.Prefetch < 1 || l.Backlog < 1 {
		return nil, errors.New("the prefetch and the backlog must be at least 1")
	}
	return s, nil
}

// Name implements Broker.
func (s *stomp) Name() string { return strings.Join(s.Addresses(), ", ") }

// Addresses implements Broker.
func (s *stomp) Addresses() (all []string) {
	for _, n := range s.nodes {
		all = append(all, n.Host)
	}
	return all
}

// destination returns the round's topic, or a client's queue with a prefix.
func (s *stomp) destination(r *round, prefix string, index int) string {
	if r.load.Broadcast {
		return fmt.Sprintf("/topic/%s-%08x", s.Load.Name, uint32(r.id))
	}
	return fmt.Sprintf("%s%s-%08x-%d", prefix, s.Load.Name, uint32(r.id), index%r.load.Queues)
}

func (s *stomp) setup(_ context.Context, r *round) error {
	subscribers := r.load.Consumers
	if !r.load.Broadcast {
		subscribers = 0
		if r.load.Consumers < r.load.Queues {
			return errors.New("each queue needs a consumer, because STOMP cannot delete a queue without one")
		}
	}
	limit := min(s.Backlog, deliveriesMax/max(subscribers, 1))
	s.backlogs = make([]backlog, r.load.Producers)
	for i := range s.backlogs {
		s.backlogs[i] = backlog{limit: int64(max(limit/r.load.Producers, 1)), subscribers: int64(subscribers), shrunk: make(chan struct{}, 1)}
	}
	return nil
}

// remove has nothing to do, because the queues are deleted with their consumers.
func (s *stomp) remove(context.Context, *round) (int64, error) { return -1, nil }

// stompConnection is what senders and subscribers have in common.
type stompConnection struct {
	socket net.Conn
	frames *stompclient.Conn
	r      *round
	index  int

	idle    func() error  // is called before each read
	heard   time.Duration // when the last read returned
	latency Histogram
}

func (s *stomp) dial(ctx context.Context, r *round, node *url.URL, index int) (c *stompConnection, err error) {
	c = &stompConnection{r: r, index: index, idle: func() error { return nil }}
	if c.socket, err = r.dial(ctx, node.Host, node.Scheme == "stomps", s.Trust); err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, c.close)
	password, _ := node.User.Password()
	c.limitReading(true)
	if c.frames, err = stompclient.Open(c, node.User.Username(), password, strings.TrimPrefix(node.Path, "/")); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// Read reads from the socket, and records the time.
func (c *stompConnection) Read(p []byte) (int, error) {
	if err := c.idle(); err != nil {
		return 0, err
	}
	n, err := c.socket.Read(p)
	c.heard = c.r.now()
	return n, err
}

// Write writes to the socket, with Load.Patience as its timeout.
func (c *stompConnection) Write(p []byte) (int, error) {
	c.socket.SetWriteDeadline(time.Now().Add(c.r.load.Patience)) // the write fails too
	return c.socket.Write(p)
}

func (c *stompConnection) limitReading(isLimited bool) {
	var deadline time.Time
	if isLimited {
		deadline = time.Now().Add(c.r.load.Patience)
	}
	c.socket.SetReadDeadline(deadline) // the read fails too
}

const lastReceipt = "last"

func (c *stompConnection) disconnect() error {
	c.limitReading(true)
	return c.frames.Write(wire.Disconnect, nil, "receipt", lastReceipt)
}

func (c *stompConnection) ready(context.Context) error {
	c.limitReading(false)
	return nil
}

func (c *stompConnection) close() { c.socket.Close() }
