package amqp10

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// patience is how long a test waits for what must happen.
const patience = time.Minute

// broker is a server on loopback with all below it. Its disk is in memory.
type broker struct {
	t       testing.TB
	ctx     context.Context // ends after patience
	addr    string
	server  *Server
	fs      *vfs.Mem
	store   *logstore.Store
	topics  *topic.Catalog
	router  *exchange.Router
	queues  *queue.View
	table   *access.Table
	clients stream.Registry

	handlers      sync.WaitGroup
	groupWarnings atomic.Int64 // of the queues
	topicWarnings atomic.Int64 // of names that are a queue and a topic
	tuning        sync.Mutex   // orders a change of the server's fields before the next connection
}

func startBroker(t testing.TB, change ...func(*Options)) *broker {
	t.Helper()
	return startOn(t, logstore.Options{FS: vfs.NewMem()}, change...)
}

func startOn(t testing.TB, lo logstore.Options, change ...func(*Options)) *broker {
	t.Helper()
	b := newBroker(t, lo, change...)
	b.listen()
	return b
}

// newBroker returns a broker without a listener. Its sockets are pipes, as simulated time needs.
func newBroker(t testing.TB, lo logstore.Options, change ...func(*Options)) *broker {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	b := &broker{t: t, ctx: ctx}
	b.fs, _ = lo.FS.(*vfs.Mem)
	lo.Dir, lo.SegmentBytes = "log", 4<<20
	if lo.Memory == nil {
		lo.Memory = budget.New(256 << 20)
	}
	var err error
	b.store, err = logstore.Open(lo)
	b.check(err)
	newID := func() (id topic.ID) {
		rand.Read(id[:]) // crypto/rand does not fail
		return id
	}
	b.topics = topic.Open(topic.Options{Store: b.store, Now: time.Now, NewID: newID})
	b.router, err = exchange.Open(ctx, exchange.Options{Topics: b.topics, NewID: newID})
	b.check(err)
	node := "n1"
	if lo.Sequencer != nil {
		node = rand.Text()
	}
	b.queues, err = queue.Open(context.Background(), queue.Options{
		Node: node, Shared: lo.Sequencer != nil, Store: b.store, Topics: b.topics, Router: b.router, Now: time.Now, After: time.After, Go: func(f func()) { go f() },
		Undelivered: queue.Keeping{Time: time.Hour, Bytes: 1 << 20},
		Logger: seed.Logger(func(format string, args ...any) {
			if strings.Contains(fmt.Sprintf(format, args...), "group-id") {
				b.groupWarnings.Add(1)
			}
			if strings.Contains(fmt.Sprintf(format, args...), "is a queue and a topic") {
				b.topicWarnings.Add(1)
			}
		}),
	})
	b.check(err)
	if lo.Sequencer != nil { // a node of a cluster finds assigned messages only so
		var following sync.WaitGroup
		following.Go(func() { _ = b.queues.Follow(ctx) }) // it ends with the test, or with the store
		t.Cleanup(func() { cancel(); following.Wait() })
	}
	logins, err := auth.Open(auth.Options{Store: b.store, Config: config.Default()})
	b.check(err)
	b.table = logins.Table()
	o := Options{Store: b.store, Router: b.router, Queues: b.queues, Logins: logins, Clients: &b.clients, Node: "n1", Version: "test"}
	for _, f := range change {
		f(&o)
	}
	b.server, err = New(o)
	b.check(err)
	t.Cleanup(b.stop)
	return b
}

func (b *broker) listen() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	b.check(err)
	b.addr = listener.Addr().String()
	b.handlers.Go(func() {
		for {
			sock, err := listener.Accept()
			if err != nil {
				return
			}
			b.serve(sock)
		}
	})
	b.t.Cleanup(func() { listener.Close() })
}

func (b *broker) serve(sock net.Conn) {
	b.tune(func() { b.handlers.Go(func() { b.server.Handle(sock, nil) }) })
}

// socket returns a client's end of a new connection.
func (b *broker) socket() net.Conn {
	b.t.Helper()
	if b.addr == "" {
		ours, theirs := net.Pipe()
		b.serve(local{theirs})
		return ours
	}
	sock, err := net.Dial("tcp", b.addr)
	b.check(err)
	return sock
}

// local is a pipe whose client seems to be on the broker's machine, as guest must be.
type local struct{ net.Conn }

func (local) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func (b *broker) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := b.server.Drain(ctx); err != nil {
		b.t.Errorf("draining: %v", err)
	}
	b.handlers.Wait()
	b.checkNothingIsLeft()
	b.check(b.store.Close())
}

func (b *broker) checkNothingIsLeft() {
	if f := b.server.Stats(); f.Connections != 0 || f.Sessions != 0 || f.Links != 0 || f.Publishers != 0 || f.Consumers != 0 {
		b.t.Errorf("after the end the figures are %+v", f)
	}
	seed.Await(b.t, "the connections have released their memory", func() bool {
		used := b.store.Memory().Stats().Used
		return used[budget.Incoming]+used[budget.Outgoing]+used[budget.Spare] == 0
	})
}

// afterPowerCut starts another broker on what a power cut at this moment would leave on the disk.
func (b *broker) afterPowerCut() *broker {
	return startOn(b.t, logstore.Options{FS: b.fs.Snapshot().Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced})})
}

func (b *broker) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// declare makes a durable queue. The values of its arguments are strings, ints or bools.
func (b *broker) declare(name string, arguments map[string]any) {
	b.t.Helper()
	var builder message.TableBuilder
	for key, value := range arguments {
		switch v := value.(type) {
		case int:
			builder.Int64(key, int64(v))
		case bool:
			builder.Bool(key, v)
		default:
			builder.Text(key, v.(string))
		}
	}
	table, err := builder.Table()
	b.check(err)
	_, err = b.queues.Declare(b.ctx, queue.Declaration{Namespace: "/", Name: name, Durable: true, Arguments: table})
	b.check(err)
}

func (b *broker) bind(source, key, queue string) {
	b.t.Helper()
	b.check(b.router.Bind(b.ctx, exchange.Binding{Namespace: "/", Source: source, Key: key, Destination: queue}))
}

// count returns the number of messages that wait in a queue.
func (b *broker) count(name string) int64 {
	b.t.Helper()
	q, err := b.queues.Find("/", name, "")
	b.check(err)
	n, err := q.Ready()
	b.check(err)
	return n
}

// ready waits until so many messages wait in a queue.
func (b *broker) ready(name string, n int64) {
	b.t.Helper()
	seed.Await(b.t, fmt.Sprintf("queue %s has %d messages", name, n), func() bool { return b.count(name) == n })
}

// permit sets the permission of a user, whose password is "sesame".
func (b *broker) permit(user, configure, write, read string) {
	b.t.Helper()
	password, _ := auth.ParseHash("AQL+/2N6UtS+xcKvleOP97AILKEuF+0aqSFiyFMiGNYx0sNn", "")
	_, err := b.table.SetUser(b.ctx, "test", user, func(u *access.User, _ bool) error {
		password.Set(u)
		return nil
	})
	b.check(err)
	_, err = b.table.SetPermission(b.ctx, "test", access.Permission{User: user, Vhost: "/", Configure: configure, Write: write, Read: read})
	b.check(err)
}

// allowPut lets a user publish to these queues, and to no others by their names.
func (b *broker) allowPut(user string, queues ...string) {
	b.t.Helper()
	var acls []access.ACL
	for _, name := range queues {
		acls = append(acls, access.ACL{Vhost: "/", Principal: user, Host: "*", Kind: access.KindTopic, Name: name, Operation: access.OperationWrite})
	}
	b.check(b.table.AddACLs(b.ctx, "test", acls))
}

func (b *broker) tryDial(o *amqp.ConnOptions) (*amqp.Conn, error) {
	c, err := amqp.Dial(b.ctx, "amqp://"+b.addr, o)
	if err == nil {
		b.t.Cleanup(func() { c.Close() }) // it may be closed already
	}
	return c, err
}

// dial connects as guest.
func (b *broker) dial() *amqp.Conn {
	b.t.Helper()
	c, err := b.tryDial(&amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
	b.check(err)
	return c
}

// dialAs connects as a user that permit has made.
func (b *broker) dialAs(user string) *amqp.Conn {
	b.t.Helper()
	c, err := b.tryDial(&amqp.ConnOptions{SASLType: amqp.SASLTypePlain(user, "sesame")})
	b.check(err)
	return c
}

func (b *broker) begin(c *amqp.Conn) *amqp.Session {
	b.t.Helper()
	s, err := c.NewSession(b.ctx, nil)
	b.check(err)
	return s
}

// session begins a session on a new connection.
func (b *broker) session() *amqp.Session { return b.begin(b.dial()) }

func (b *broker) sender(s *amqp.Session, address string) *amqp.Sender {
	b.t.Helper()
	l, err := s.NewSender(b.ctx, address, nil)
	b.check(err)
	return l
}

// toldCondition returns the condition of the error that the broker has told a client, or "".
func toldCondition(err error) string {
	var reported *amqp.Error
	if e, ok := errors.AsType[*amqp.LinkError](err); ok {
		reported = e.RemoteErr
	} else if e, ok := errors.AsType[*amqp.SessionError](err); ok {
		reported = e.RemoteErr
	} else if e, ok := errors.AsType[*amqp.ConnError](err); ok {
		reported = e.RemoteErr
	} else {
		reported, _ = errors.AsType[*amqp.Error](err)
	}
	if reported == nil {
		return ""
	}
	return string(reported.Condition)
}

// refused checks that the broker has told a client an error with this condition.
func (b *broker) refused(err error, condition string) {
	b.t.Helper()
	if toldCondition(err) != condition {
		b.t.Fatalf("got %v, want %s", err, condition)
	}
}

// tune runs a function that changes the server, or starts a connection that reads it.
func (b *broker) tune(f func()) {
	b.tuning.Lock()
	defer b.tuning.Unlock()
	f()
}
