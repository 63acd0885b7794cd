package amqp

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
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

func TestFailedWriteIsALostConnection(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var log string
	logf := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		log += fmt.Sprintf(format+"\n", args...)
	}
	inBubble(t, func(t *testing.T, b *broker) {
		ch := b.open()
		if _, err := ch.QueueDeclare("q", true, false, false, false, client.Table{"x-queue-type": "quorum"}); err != nil {
			t.Fatal(err)
		}
		put(t, ch, "q", "a")
		b.ready("q", 1)

		ours, theirs := net.Pipe()
		defer ours.Close()
		sock := &breakingSocket{Conn: theirs}
		b.handlers.Go(func() { b.server.Handle(sock) })
		r := &raw{t: t, sock: ours, frames: wire.NewReader(stream.NewReader(ours, 0), 1<<20)}
		r.login()
		r.channel(1)
		r.send(1, &wire.BasicGet{Queue: []byte("q")})
		expect[wire.BasicGetOk](r, 1)
		r.content(1)

		sock.broken.Store(true)
		r.send(1, &wire.BasicQos{})
		synctest.Wait()
		// The reader may have gone on before the write failed. It then learns of it with this reply.
		go ours.Write((&wire.BasicQos{}).AppendFrame(nil, 1))
		b.ready("q", 1)
		synctest.Wait()

		if d, _, err := ch.Get("q", true); err != nil || d.Headers["x-delivery-count"] != int64(1) {
			t.Errorf("the next delivery has the headers %v, and the error %v", d.Headers, err)
		}
		if n := b.server.Stats().ConnectionErrors; n != 0 {
			t.Errorf("%d connection errors are counted", n)
		}
		mu.Lock()
		defer mu.Unlock()
		if strings.Contains(log, "541") || !strings.Contains(log, "lost: write tcp: broken pipe") {
			t.Errorf("the log says:\n%s", log)
		}
	}, func(o *Options) { o.Logger = seed.Logger(logf) })
}
