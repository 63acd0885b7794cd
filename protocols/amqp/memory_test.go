package amqp

import (
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

const testMemory = 1 << 30

var largeBody = strings.Repeat("x", 300_000)

// exhaust leaves no room for a kind of memory until release is called.
func (b *broker) exhaust(k budget.Kind) (release func()) {
	synctest.Wait()
	a := b.store.Memory().Account(k, nil)
	a.Set(testMemory)
	return func() { a.Set(0) }
}

// expectUsed checks whether a kind of memory is in use, beside what exhaust has taken.
func (b *broker) expectUsed(k budget.Kind, want bool) {
	b.t.Helper()
	synctest.Wait()
	if n := b.store.Memory().Stats().Used[k] % testMemory; n > 0 != want {
		b.t.Errorf("%d bytes of %v memory are in use", n, k)
	}
}

func (b *broker) evictStalled() {
	synctest.Wait()
	b.store.Memory().Sweep(time.Second, time.Second)
}

// withQueue opens channel 1, declares a queue and publishes to it.
func (r *raw) withQueue(name string, bodies ...string) *raw {
	r.channel(1)
	r.declared(name)
	for _, body := range bodies {
		r.publish(1, name, body)
	}
	r.declared(name)
	return r
}

func (r *raw) declared(name string) (messages uint32) {
	r.send(1, &wire.QueueDeclare{Queue: []byte(name)})
	return expect[wire.QueueDeclareOk](r, 1).MessageCount
}

func (r *raw) expectGet(name, want string) {
	r.t.Helper()
	r.send(1, &wire.BasicGet{Queue: []byte(name), NoAck: true})
	expect[wire.BasicGetOk](r, 1)
	if _, body := r.content(1); string(body) != want {
		r.t.Errorf("got a body of %d bytes, want %d", len(body), len(want))
	}
}

// largePublish returns the frames of a large message for queue q, in three parts.
func largePublish(channel uint16) (announcement, half, rest []byte) {
	b := (&wire.BasicPublish{RoutingKey: []byte("q")}).AppendFrame(nil, channel)
	body := len(b) + wire.ContentBytes(2, 0, 0)
	b = wire.AppendContent(b, channel, []byte{0, 0}, []byte(largeBody), wire.FrameMin)
	return b[:body], b[body : body+32*wire.FrameMin], b[body+32*wire.FrameMin:]
}

func TestPublisherWaitsForMemoryWhileOthersGoOn(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		r := b.login(func(start *wire.ConnectionStartOk, tune *wire.ConnectionTuneOk) {
			start.ClientProperties, tune.Heartbeat = table(t, "capabilities", []any{"connection.blocked", true}), 1
		}).withQueue("q", largeBody)
		release := b.exhaust(budget.Incoming)
		go r.publish(1, "q", largeBody)
		expect[wire.ConnectionBlocked](r, 0)
		other := b.login().withQueue("q", "small")
		other.expectGet("q", largeBody)
		other.expectGet("q", "small")
		time.AfterFunc(5*time.Second, release) // five heartbeats
		expect[wire.ConnectionUnblocked](r, 0)
		synctest.Wait()
		r.expectGet("q", largeBody)
	})
}

// bufferSpy records the size of the buffer with which the broker last read.
type bufferSpy struct {
	net.Conn
	size atomic.Int64
}

func (s *bufferSpy) Read(p []byte) (int, error) {
	s.size.Store(int64(len(p)))
	return s.Conn.Read(p)
}

func TestIdleClientWithoutHeartbeatsReleasesItsReadBuffer(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		sock, theirs := net.Pipe()
		defer sock.Close()
		spy := &bufferSpy{Conn: theirs}
		b.handlers.Go(func() { b.server.Handle(spy) })
		r := (&raw{t: t, sock: sock, frames: wire.NewReader(stream.NewReader(sock, 0), 1<<20)}).login().withQueue("q")
		for range 2 {
			r.publish(1, "q", largeBody)
			r.expectGet("q", largeBody)
			synctest.Wait()
			busy := spy.size.Load()
			time.Sleep(time.Hour)
			if idle := spy.size.Load(); busy < 64<<10 || idle > 4<<10 {
				t.Errorf("the buffer had %d bytes after a publish, and %d bytes an hour later", busy, idle)
			}
		}
	})
}

func TestInterleavedBodiesFinishWithoutFreeMemory(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		announcement, half, rest := largePublish(2)
		clients := []*raw{b.login().withQueue("q"), b.login().withQueue("q")}
		for _, r := range clients {
			r.channel(2)
			r.write(announcement)
			r.write(half)
		}
		defer b.exhaust(budget.Incoming)()
		for _, r := range clients {
			go func() {
				r.publish(1, "q", largeBody)
				r.write(rest)
			}()
		}
		b.ready("q", 4)
		b.expectUsed(budget.Incoming, false)
	})
}

func TestSilentBodyAndIdleTransactionAreEvicted(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		announcement, half, _ := largePublish(1)
		silent, idle := b.login().withQueue("q"), b.login().withQueue("q")
		silent.write(announcement)
		b.expectUsed(budget.Incoming, false)
		silent.write(half)
		idle.send(1, &wire.TxSelect{})
		expect[wire.TxSelectOk](idle, 1)
		for range 100 {
			idle.publish(1, "q", largeBody[:3000])
		}
		release := b.exhaust(budget.Incoming)
		go b.login().withQueue("q").publish(1, "q", largeBody)
		b.evictStalled()
		b.expectUsed(budget.Incoming, false)
		for _, r := range []*raw{silent, idle} {
			if code := expect[wire.ConnectionClose](r, 0).ReplyCode; code != uint16(wire.ResourceError) {
				t.Errorf("closed with %d", code)
			}
		}
		release()
		b.ready("q", 1)
	})
}

func TestConsumerThatDoesNotReadIsEvictedAndLosesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		b.login().withQueue("deaf", largeBody).send(1, &wire.BasicConsume{Queue: []byte("deaf"), NoWait: true})
		r := b.login().withQueue("q", largeBody)
		release := b.exhaust(budget.Outgoing)
		r.send(1, &wire.BasicConsume{Queue: []byte("q"), NoWait: true})
		b.expectUsed(budget.Outgoing, true)
		if n := r.declared("q"); n != 1 {
			t.Errorf("the queue that waits for memory has %d messages", n)
		}
		b.login().withQueue("small", "small").expectGet("small", "small")
		b.evictStalled()
		b.expectUsed(budget.Outgoing, false)
		b.ready("deaf", 1)
		release()
		expect[wire.BasicDeliver](r, 1)
		r.content(1)
	})
}

func TestReadAheadIsDroppedAndReadAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, b *broker) {
		r := b.login().withQueue("q")
		r.send(1, &wire.TxSelect{}) // puts the messages into one batch
		expect[wire.TxSelectOk](r, 1)
		for _, n := range "1234" {
			r.publish(1, "q", largeBody+string(n))
		}
		r.send(1, &wire.TxCommit{})
		expect[wire.TxCommitOk](r, 1)

		release := b.exhaust(budget.ReadAhead)
		r.expectGet("q", largeBody+"1")
		b.expectUsed(budget.ReadAhead, false)
		release()

		r.expectGet("q", largeBody+"2")
		b.expectUsed(budget.ReadAhead, true)
		for range 10 {
			if _, err := b.queues.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		b.expectUsed(budget.ReadAhead, false)

		r.expectGet("q", largeBody+"3")
		r.send(1, &wire.QueueDelete{Queue: []byte("q")})
		expect[wire.QueueDeleteOk](r, 1)
		b.expectUsed(budget.ReadAhead, false)
	})
}
