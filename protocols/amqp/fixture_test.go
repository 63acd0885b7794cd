package amqp

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/gateway/auth"
	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// patience is how long a test waits for what must happen. It is long enough for a busy machine.
const patience = time.Minute

// segmentBytes is small, so that many brokers fit into the memory of one test process.
const segmentBytes = 4 << 20

// broker is a server with all below it. It listens on loopback, except in a bubble of
// testing/synctest, where clients connect with pipes.
type broker struct {
	tuning sync.Mutex // orders a change of the server's fields before the next connection

	t      testing.TB
	addr   string
	server *Server
	store  *logstore.Store
	topics *topic.Catalog
	queues *queue.View
	fs     vfs.FS

	listener net.Listener // nil in a bubble
	stopped  bool
	handlers sync.WaitGroup
}

// newBroker starts a broker on a disk in memory.
func newBroker(t testing.TB, change ...func(*Options)) *broker {
	return startBroker(t, vfs.NewMem(), change...)
}

func startBroker(t testing.TB, fs vfs.FS, change ...func(*Options)) *broker {
	t.Helper()
	return startNode(t, logstore.Options{FS: fs}, queue.Options{Node: "n1"}, change...)
}

// inBubble runs a test with a broker in a bubble of testing/synctest. Time passes there only while
// all goroutines wait, so the test knows exactly when something happens, however busy the machine
// is.
func inBubble(t *testing.T, f func(*testing.T, *broker), change ...func(*Options)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, newNode(t, logstore.Options{FS: vfs.NewMem()}, queue.Options{Node: "n1"}, change...))
	})
}

func startNode(t testing.TB, lo logstore.Options, qo queue.Options, change ...func(*Options)) *broker {
	t.Helper()
	b := newNode(t, lo, qo, change...)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b.listener, b.addr = listener, listener.Addr().String()
	b.handlers.Go(func() {
		for {
			sock, err := listener.Accept()
			if err != nil {
				return
			}
			b.tune(func() { b.handlers.Go(func() { b.server.Handle(sock) }) })
		}
	})
	return b
}

// newNode returns a broker that does not listen.
func newNode(t testing.TB, lo logstore.Options, qo queue.Options, change ...func(*Options)) *broker {
	t.Helper()
	b := &broker{t: t, fs: lo.FS}
	var err error
	lo.Dir, lo.SegmentBytes, lo.Memory = "log", segmentBytes, budget.New(testMemory)
	if b.store, err = logstore.Open(lo); err != nil {
		t.Fatal(err)
	}
	newID := func() (id topic.ID) {
		rand.Read(id[:]) // crypto/rand does not fail
		return id
	}
	b.topics = topic.Open(topic.Options{Store: b.store, Now: time.Now, NewID: newID})
	router, err := exchange.Open(context.Background(), exchange.Options{Topics: b.topics, NewID: newID})
	if err != nil {
		t.Fatal(err)
	}
	qo.Store, qo.Topics, qo.Now, qo.After, qo.Go = b.store, b.topics, time.Now, time.After, func(f func()) { go f() }
	qo.Router = router
	if b.queues, err = queue.Open(context.Background(), qo); err != nil {
		t.Fatal(err)
	}
	c := config.Default()
	c.Vhosts, c.Users[0].LoopbackOnly = append(c.Vhosts, "other"), false // some tests connect through pipes
	logins, err := auth.Open(auth.Options{Store: b.store, Config: c})
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Store: b.store, Router: router, Queues: b.queues, Logins: logins, Node: qo.Node, Epoch: qo.Epoch, Version: "test"}
	for _, f := range change {
		f(&o)
	}
	if b.server, err = New(o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.stop)
	return b
}

// afterPowerCut starts another broker on what a power cut at this moment would leave on the disk.
func (b *broker) afterPowerCut() *broker {
	return startBroker(b.t, b.fs.(*vfs.Mem).Snapshot().Crash(vfs.CrashPlan{Kind: vfs.DropUnsynced}))
}

// stop ends the broker in order. Whatever runs for a connection must end with it.
func (b *broker) stop() {
	if b.stopped {
		return
	}
	b.stopped = true
	if b.listener != nil {
		b.listener.Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := b.server.Drain(ctx); err != nil {
		b.t.Errorf("draining: %v", err)
	}
	b.handlers.Wait()
	if n := b.server.Stats(); n.Connections != 0 || n.Channels != 0 || n.Consumers != 0 {
		b.t.Errorf("after the end there are %d connections, %d channels, %d consumers", n.Connections, n.Channels, n.Consumers)
	}
	seed.Await(b.t, "the connections have released their memory", func() bool {
		used := b.store.Memory().Stats().Used
		return used[budget.Incoming]+used[budget.Outgoing]+used[budget.Spare] == 0
	})
	if err := b.store.Close(); err != nil {
		b.t.Errorf("closing the store: %v", err)
	}
}

// ready waits until a queue has so many messages that wait.
func (b *broker) ready(name string, n int64) {
	b.t.Helper()
	var got int64
	seed.Await(b.t, fmt.Sprintf("queue %s should have %d messages", name, n), func() bool {
		q, err := b.queues.Find("/", name, "")
		if err != nil {
			b.t.Fatal(err)
		}
		if got, err = q.Ready(); err != nil {
			b.t.Fatal(err)
		}
		return got == n
	})
}

// dial opens a connection with the Go client that RabbitMQ maintains.
func (b *broker) dial() *client.Connection {
	b.t.Helper()
	var c *client.Connection
	var err error
	if b.addr == "" { // the broker does not listen, and Dial would use the default port
		guest := &client.PlainAuth{Username: "guest", Password: "guest"}
		c, err = client.Open(b.connect().sock, client.Config{SASL: []client.Authentication{guest}, Vhost: "/"})
	} else {
		c, err = client.Dial("amqp://guest:guest@" + b.addr + "/")
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { c.Close() }) // it may be closed already
	return c
}

// open opens a connection with one channel.
func (b *broker) open() *client.Channel {
	b.t.Helper()
	ch, err := b.dial().Channel()
	if err != nil {
		b.t.Fatal(err)
	}
	return ch
}

// declare makes a durable queue.
func declare(t testing.TB, ch *client.Channel, name string) {
	t.Helper()
	if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
}

// put publishes a message to a queue.
func put(t testing.TB, ch *client.Channel, queue string, bodies ...string) {
	t.Helper()
	for _, b := range bodies {
		if err := ch.PublishWithContext(t.Context(), "", queue, false, false, client.Publishing{Body: []byte(b)}); err != nil {
			t.Fatal(err)
		}
	}
}

// next waits for a delivery.
func next(t testing.TB, from <-chan client.Delivery) client.Delivery {
	t.Helper()
	select {
	case d, ok := <-from:
		if !ok {
			t.Fatal("the deliveries ended")
		}
		return d
	case <-time.After(patience):
		t.Fatal("no delivery came")
	}
	panic("unreachable")
}

// nothing sees that no delivery has come, after something that would have come later.
func nothing(t testing.TB, from <-chan client.Delivery) {
	t.Helper()
	select {
	case d, ok := <-from:
		if ok {
			t.Fatalf("a delivery came: %q", d.Body)
		}
	default:
	}
}

// refusedWith sees that an error is the AMQP exception of this code.
func refusedWith(t testing.TB, err error, code wire.Code) {
	t.Helper()
	var e *client.Error
	if !errors.As(err, &e) || e.Code != int(code) {
		t.Fatalf("got %v, expected %d %v", err, code, code)
	}
}

// raw is a client that sends what it is told to.
type raw struct {
	t      testing.TB
	sock   net.Conn
	frames *wire.Reader
}

// connect opens a raw connection and sends nothing.
func (b *broker) connect() *raw {
	b.t.Helper()
	var sock net.Conn
	var err error
	if b.listener != nil {
		sock, err = net.Dial("tcp", b.addr)
	} else {
		var theirs net.Conn
		sock, theirs = net.Pipe()
		b.handlers.Go(func() { b.server.Handle(theirs) })
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { sock.Close() })
	r := &raw{t: b.t, sock: sock, frames: wire.NewReader(stream.NewReader(sock, 0), 1<<20)}
	r.wait(patience)
	return r
}

// wait sets how long reading and writing may take from now on.
func (r *raw) wait(d time.Duration) {
	r.t.Helper()
	if err := r.sock.SetDeadline(time.Now().Add(d)); err != nil {
		r.t.Fatal(err)
	}
}

// login opens a raw connection up to connection.open-ok.
func (b *broker) login(change ...func(*wire.ConnectionStartOk, *wire.ConnectionTuneOk)) *raw {
	b.t.Helper()
	return b.connect().login(change...)
}

func (r *raw) login(change ...func(*wire.ConnectionStartOk, *wire.ConnectionTuneOk)) *raw {
	r.t.Helper()
	start := &wire.ConnectionStartOk{Mechanism: []byte("PLAIN"), Response: []byte("\x00guest\x00guest"), Locale: []byte("en_US")}
	ok := &wire.ConnectionTuneOk{}
	for _, f := range change {
		f(start, ok)
	}
	r.write([]byte(wire.Header0091))
	expect[wire.ConnectionStart](r, 0)
	r.send(0, start)
	expect[wire.ConnectionTune](r, 0)
	r.send(0, ok)
	r.send(0, &wire.ConnectionOpen{VirtualHost: []byte("/")})
	expect[wire.ConnectionOpenOk](r, 0)
	return r
}

func (r *raw) write(b []byte) {
	r.t.Helper()
	r.wait(patience)
	if _, err := r.sock.Write(b); err != nil {
		r.t.Fatal(err)
	}
}

func (r *raw) send(channel uint16, ms ...wire.Method) {
	r.t.Helper()
	var b []byte
	for _, m := range ms {
		b = m.AppendFrame(b, channel)
	}
	r.write(b)
}

// channel opens a channel.
func (r *raw) channel(id uint16) {
	r.t.Helper()
	r.send(id, &wire.ChannelOpen{})
	expect[wire.ChannelOpenOk](r, id)
}

// publish sends a message to a queue.
func (r *raw) publish(channel uint16, queue, body string) {
	r.t.Helper()
	b := (&wire.BasicPublish{RoutingKey: []byte(queue)}).AppendFrame(nil, channel)
	r.write(wire.AppendContent(b, channel, []byte{0, 0}, []byte(body), wire.FrameMin))
}

// frame reads the next frame that is no heartbeat.
func (r *raw) frame() (wire.Frame, error) {
	r.wait(patience)
	for {
		f, err := r.frames.Next()
		if err != nil || f.Type != wire.FrameHeartbeat {
			return f, err
		}
	}
}

// expect reads the method that must come next on a channel.
func expect[M any, P interface {
	*M
	wire.Method
}](r *raw, channel uint16) P {
	r.t.Helper()
	m := P(new(M))
	f, err := r.frame()
	if err != nil {
		r.t.Fatalf("%v should have come: %v", m.ID(), err)
	}
	if f.Type != wire.FrameMethod {
		r.t.Fatalf("%v should have come, and a frame of type %d did: %x", m.ID(), f.Type, f.Payload)
	}
	id, args, err := wire.SplitMethod(f.Payload)
	if err != nil {
		r.t.Fatal(err)
	}
	if id != m.ID() || f.Channel != channel {
		r.t.Fatalf("%v should have come on channel %d, and %v did on channel %d: %q", m.ID(), channel, id, f.Channel, args)
	}
	if err := m.Decode(append([]byte(nil), args...)); err != nil {
		r.t.Fatal(err)
	}
	return m
}

// content reads a header and its body.
func (r *raw) content(channel uint16) (properties, body []byte) {
	r.t.Helper()
	f, err := r.frame()
	if err != nil || f.Type != wire.FrameHeader || f.Channel != channel {
		r.t.Fatalf("a content header should have come on channel %d: %+v %v", channel, f, err)
	}
	h, err := wire.ParseHeader(f.Payload)
	if err != nil {
		r.t.Fatal(err)
	}
	properties = append(properties, h.Properties...)
	for uint64(len(body)) < h.BodySize {
		f, err := r.frame()
		if err != nil || f.Type != wire.FrameBody || f.Channel != channel {
			r.t.Fatalf("a body should have come on channel %d: %+v %v", channel, f, err)
		}
		body = append(body, f.Payload...)
	}
	return properties, body
}

// ended sees that the broker closes the socket, without a further frame.
func (r *raw) ended() {
	r.t.Helper()
	if f, err := r.frame(); err == nil {
		r.t.Fatalf("a frame came where the end should have: %+v", f)
	} else if errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*wire.FrameError)) {
		r.t.Fatal(err)
	} else if ne := net.Error(nil); errors.As(err, &ne) && ne.Timeout() {
		r.t.Fatal("the connection was not closed")
	}
}

// closed sees that the broker closes the connection for an error of this code, and answers.
func (r *raw) closed(code wire.Code) *wire.ConnectionClose {
	r.t.Helper()
	m := expect[wire.ConnectionClose](r, 0)
	if wire.Code(m.ReplyCode) != code {
		r.t.Fatalf("closed with %d %s, expected %d", m.ReplyCode, m.ReplyText, code)
	}
	r.sock.Write((&wire.ConnectionCloseOk{}).AppendFrame(nil, 0)) // it may be gone already
	r.ended()
	return m
}

// channelClosed sees that the broker closes a channel for an error of this code, and answers.
func (r *raw) channelClosed(channel uint16, code wire.Code) *wire.ChannelClose {
	r.t.Helper()
	m := expect[wire.ChannelClose](r, channel)
	if wire.Code(m.ReplyCode) != code {
		r.t.Fatalf("closed with %d %s, expected %d", m.ReplyCode, m.ReplyText, code)
	}
	r.send(channel, &wire.ChannelCloseOk{})
	return m
}

// table makes a field table of names and values.
func table(t testing.TB, pairs ...any) []byte {
	t.Helper()
	var b message.TableBuilder
	for i := 0; i < len(pairs); i += 2 {
		name := pairs[i].(string)
		switch v := pairs[i+1].(type) {
		case string:
			b.Text(name, v)
		case bool:
			b.Bool(name, v)
		case int:
			b.Int64(name, int64(v))
		case []any:
			b.OpenTable(name)
			for k := 0; k < len(v); k += 2 {
				b.Bool(v[k].(string), v[k+1].(bool))
			}
			b.Close()
		default:
			t.Fatalf("no field of type %T", v)
		}
	}
	made, err := b.Table()
	if err != nil {
		t.Fatal(err)
	}
	return made.Bytes()
}

// tune runs a function that changes the server, or starts a connection that reads it.
func (b *broker) tune(f func()) {
	b.tuning.Lock()
	defer b.tuning.Unlock()
	f()
}
