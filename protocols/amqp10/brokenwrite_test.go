package amqp10

import (
	"bufio"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
)

// breakingSocket fails its writes once it is broken. It can still be read after Close, like the
// frames that a reader has in its buffer.
type breakingSocket struct {
	net.Conn
	broken atomic.Bool
}

func (s *breakingSocket) Write(p []byte) (int, error) {
	if s.broken.Load() {
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}
	return s.Conn.Write(p)
}

func (s *breakingSocket) Close() error { return nil }

// lockedLog collects log lines from any goroutine.
type lockedLog struct {
	mu   sync.Mutex
	text string
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += string(p)
	return len(p), nil
}

func TestFailedWriteIsALostConnection(t *testing.T) {
	t.Parallel()
	var log lockedLog
	b := startBroker(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	b.stock("q", 1, map[string]any{"x-queue-type": "quorum"})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	b.check(err)
	defer listener.Close()
	ours, err := net.Dial("tcp", listener.Addr().String())
	b.check(err)
	defer ours.Close()
	ours.SetDeadline(time.Now().Add(patience))
	theirs, err := listener.Accept()
	b.check(err)
	sock := &breakingSocket{Conn: theirs}
	go func() {
		defer theirs.Close()
		b.server.Handle(sock, nil)
	}()
	p := (&peer{broker: b, sock: ours, in: bufio.NewReader(ours)}).open()
	p.receive(0, "q", 1)
	expect[*wire.Transfer](p)

	sock.broken.Store(true)
	p.send(&wire.Attach{Name: "sender", Handle: 1, Role: wire.Sender, Target: targetAt("q")})
	for err == nil { // empty frames keep the reader going until the connection has ended
		_, err = ours.Write(wire.AppendFrame(nil, 0, nil))
	}

	if m := b.expectBody(b.receiverOn(b.session(), "q", amqp.ReceiverOptions{}), 0); m.Header.DeliveryCount != 1 {
		t.Errorf("the delivery-count is %d", m.Header.DeliveryCount)
	}
	if n := b.server.Stats().ConnectionErrors; n != 0 {
		t.Errorf("%d connection errors are counted", n)
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	if !strings.Contains(log.text, "lost: write tcp: broken pipe") {
		t.Errorf("the log says:\n%s", log.text)
	}
}
