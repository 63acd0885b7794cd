package amqp

import (
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// roundTrips publishes and gets messages, and fails the test if one of them takes longer than
// patience. Tests with a client that takes nothing set a longer WriteTimeout, so that a client
// which has to wait for that one is noticed.
func roundTrips(t *testing.T, ch *client.Channel, queue string, n int) {
	t.Helper()
	for i := range n {
		began := time.Now()
		put(t, ch, queue, fmt.Sprint(i))
		if d, ok, err := ch.Get(queue, true); err != nil || !ok || string(d.Body) != fmt.Sprint(i) {
			t.Fatal(ok, err)
		}
		if took := time.Since(began); took > patience {
			t.Fatalf("a client waited for %v", took)
		}
	}
}

func TestClientThatReadsNothingHarmsNobodyAndIsBounded(t *testing.T) {
	t.Parallel()
	b := newBroker(t, func(o *Options) { o.Limits.WriteBytes, o.Limits.WriteTimeout = 64<<10, 2*patience })
	pub := b.open()
	declare(t, pub, "orders")
	declare(t, pub, "own")
	r := b.login()
	r.channel(1)
	r.send(1, &wire.BasicConsume{Queue: []byte("orders"), NoAck: true})
	expect[wire.BasicConsumeOk](r, 1)
	const total = 64 << 20
	body := strings.Repeat("x", 32<<10)
	for range total / len(body) {
		put(t, pub, "orders", body)
	}
	roundTrips(t, b.open(), "own", 200)
	// Far from all of it is on its way: the rest waits in the queue, for somebody who reads.
	seed.Await(t, "deliveries stop", func() bool {
		before := b.server.Stats().Delivered
		roundTrips(t, pub, "own", 20)
		return b.server.Stats().Delivered == before
	})
	if sent := b.server.Stats().Delivered * int64(len(body)); sent > total/2 {
		t.Errorf("%d bytes were delivered to a client that reads nothing", sent)
	}
	ds, err := b.open().Consume("orders", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	next(t, ds)
	// When it reads again, it goes on where it was.
	for range 20 {
		expect[wire.BasicDeliver](r, 1)
		r.content(1)
	}
}

func TestClientThatTakesNothingIsGivenUp(t *testing.T) {
	t.Parallel()
	const limit = 10 * time.Second
	inBubble(t, func(t *testing.T, b *broker) {
		pub, r := b.login(), b.login()
		pub.channel(1)
		pub.send(1, &wire.QueueDeclare{Queue: []byte("orders"), Durable: true})
		expect[wire.QueueDeclareOk](pub, 1)
		r.channel(1)
		r.send(1, &wire.BasicConsume{Queue: []byte("orders")})
		expect[wire.BasicConsumeOk](r, 1)
		const n = 30 // more than the writer has room for
		body := strings.Repeat("x", 100_000)
		for range n {
			pub.publish(1, "orders", body)
			synctest.Wait() // or all may become one batch, which is delivered whole
		}
		time.Sleep(limit - time.Millisecond)
		synctest.Wait()
		if f := b.server.Stats(); f.Connections != 2 || f.Delivered == 0 || f.Delivered == n {
			t.Errorf("before the time is over: %+v", f)
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if f := b.server.Stats(); f.Connections != 1 || f.SlowClients != 1 {
			t.Errorf("when the time is over: %+v", f)
		}
		b.ready("orders", n)
	}, func(o *Options) { o.Limits.WriteTimeout = limit })
}

func TestHalfAFrameAndThenSilenceHarmsNobody(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	ch := b.open()
	declare(t, ch, "own")
	var half []*raw
	for i := range 50 {
		r := b.login()
		r.channel(1)
		m := (&wire.BasicPublish{RoutingKey: []byte("own")}).AppendFrame(nil, 1)
		m = wire.AppendContent(m, 1, []byte{0, 0}, make([]byte, 1000), 0)
		r.write(m[:len(m)*i/50])
		half = append(half, r)
	}
	roundTrips(t, ch, "own", 100)
	for _, r := range half {
		r.sock.Close()
	}
	seed.Await(t, "all are gone", func() bool { return b.server.Stats().Connections == 1 })
}

// It measures the memory of the process, so it runs alone.
func TestLengthThatIsClaimedTakesNoMemory(t *testing.T) {
	b := newBroker(t, func(o *Options) { o.Limits.FrameMax, o.Limits.MessageMax = 16<<20, 63<<20 })
	declare(t, b.open(), "orders")
	var before, after runtime.MemStats
	var all []*raw
	for range 50 {
		r := b.login()
		r.channel(1)
		all = append(all, r)
	}
	runtime.ReadMemStats(&before)
	for _, r := range all {
		m := (&wire.BasicPublish{RoutingKey: []byte("orders")}).AppendFrame(nil, 1)
		m = append(m, wire.FrameHeader, 0, 1, 0, 0, 0, 14, 0, 60, 0, 0, 0, 0, 0, 0, 3, 0xe0, 0, 0, 0, 0, 0xCE) // a body of 62 MiB
		r.write(append(m, wire.FrameBody, 0, 1, 0, 0xff, 0xff, 0, 1, 2, 3))                                    // a frame of 16 MiB
	}
	roundTrips(t, b.open(), "orders", 20)
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 50<<20 {
		t.Errorf("%d bytes more for 50 clients that sent nearly nothing", grown)
	}
}

// TestRandomBytesNeverHarmTheBroker sends well-formed frames with random contents, and noise.
func TestRandomBytesNeverHarmTheBroker(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	b := newBroker(t, func(o *Options) { o.Limits.CloseTimeout = 20 * time.Millisecond })
	own := b.open()
	declare(t, own, "own")
	for range 300 {
		r := b.login()
		r.channel(1)
		var out []byte
		for range rng.IntN(30) {
			out = appendRandomFrame(rng, out)
		}
		if rng.IntN(3) == 0 && len(out) > 0 {
			out[rng.IntN(len(out))] ^= byte(1 << rng.IntN(8))
		}
		if rng.IntN(3) == 0 && len(out) > 0 {
			out = out[:rng.IntN(len(out))]
		}
		r.sock.Write(out) // it may be closed meanwhile
		if err := r.sock.(interface{ CloseWrite() error }).CloseWrite(); err == nil {
			io.Copy(io.Discard, r.sock) // whatever comes
		}
		r.sock.Close()
	}
	roundTrips(t, own, "own", 10)
	seed.Await(t, "all are gone", func() bool { return b.server.Stats().Connections == 1 })
}

// appendRandomFrame appends a frame: usually of a method that exists, on a channel that is likely
// open, with arguments that may make sense.
func appendRandomFrame(rng *rand.Rand, out []byte) []byte {
	channel := uint16([]int{0, 1, 1, 1, 1, 1, 2}[rng.IntN(7)])
	switch rng.IntN(10) {
	case 0:
		return append(out, wire.HeartbeatFrame...)
	case 1:
		return wire.AppendContent(out, channel, []byte{byte(rng.Uint32()), byte(rng.Uint32())}, make([]byte, rng.IntN(5000)), 4096)
	case 2, 3:
		out = (&wire.BasicPublish{RoutingKey: []byte("random"), Mandatory: rng.IntN(2) == 0}).AppendFrame(out, channel)
		return wire.AppendContent(out, channel, []byte{0, 0}, make([]byte, rng.IntN(5000)), 4096)
	}
	ids := []wire.MethodID{
		wire.QueueDeclareID, wire.QueuePurgeID, wire.QueueDeleteID, wire.BasicConsumeID, wire.BasicCancelID, wire.BasicGetID, wire.BasicQosID, wire.BasicAckID,
		wire.BasicNackID, wire.BasicRejectID, wire.BasicRecoverID, wire.ConfirmSelectID, wire.ChannelOpenID, wire.ChannelCloseID, wire.ChannelFlowID,
	}
	id := ids[rng.IntN(len(ids))]
	switch id {
	case wire.QueueDeclareID:
		return (&wire.QueueDeclare{Queue: []byte("random"), Durable: true, NoWait: rng.IntN(2) == 0}).AppendFrame(out, channel)
	case wire.BasicConsumeID:
		return (&wire.BasicConsume{Queue: []byte("random"), NoAck: rng.IntN(2) == 0}).AppendFrame(out, channel)
	case wire.BasicAckID, wire.BasicNackID, wire.BasicRejectID:
		return (&wire.BasicNack{DeliveryTag: uint64(rng.IntN(4)), Multiple: rng.IntN(2) == 0, Requeue: rng.IntN(2) == 0}).AppendFrame(out, channel)
	}
	args := make([]byte, rng.IntN(20))
	for i := range args {
		args[i] = byte(rng.IntN(4))
	}
	frame := append([]byte{wire.FrameMethod, 0, byte(channel), 0, 0, 0, byte(4 + len(args))}, byte(id>>24), byte(id>>16), byte(id>>8), byte(id))
	return append(append(append(out, frame...), args...), 0xCE)
}

// Connections that end in all sorts of ways leave no goroutine behind.
func TestNoGoroutineOutlivesItsConnection(t *testing.T) {
	b := newBroker(t)
	use := func(end func(*raw)) {
		r := b.login(func(_ *wire.ConnectionStartOk, ok *wire.ConnectionTuneOk) { ok.Heartbeat = 60 })
		r.channel(1)
		r.send(1, &wire.QueueDeclare{Exclusive: true}, &wire.ConfirmSelect{})
		name := expect[wire.QueueDeclareOk](r, 1).Queue
		expect[wire.ConfirmSelectOk](r, 1)
		r.send(1, &wire.BasicConsume{Queue: name})
		expect[wire.BasicConsumeOk](r, 1)
		r.publish(1, string(name), "x")
		for range 2 { // the confirm and the delivery, in any order
			f, err := r.frame()
			if err != nil {
				t.Fatal(err)
			}
			if id, _, _ := wire.SplitMethod(f.Payload); id == wire.BasicDeliverID {
				r.content(1)
			}
		}
		r.send(1, &wire.BasicAck{DeliveryTag: 1})
		end(r)
	}
	var lingering []*raw // the broker closes these sockets after lingerMax
	ends := []func(*raw){
		func(r *raw) { r.sock.Close() },
		func(r *raw) {
			r.send(0, &wire.ConnectionClose{})
			expect[wire.ConnectionCloseOk](r, 0)
			lingering = append(lingering, r)
		},
		func(r *raw) {
			r.send(1, &wire.BasicQos{PrefetchSize: 1})
			r.closed(wire.NotImplemented)
		},
		func(r *raw) {
			r.send(1, &wire.ChannelClose{})
			expect[wire.ChannelCloseOk](r, 1)
			r.sock.Close()
		},
	}
	play := func(rounds int) {
		for range rounds {
			for _, end := range ends {
				use(end)
			}
		}
		for _, r := range lingering {
			r.ended()
		}
		lingering = nil
	}
	play(1)
	seed.Await(t, "the first are gone", func() bool { return b.server.Stats().Connections == 0 })
	before := runtime.NumGoroutine()
	play(20)
	seed.Await(t, "all goroutines end", func() bool { return b.server.Stats().Connections == 0 && runtime.NumGoroutine() <= before+2 })
}

func TestHalfSentMessagesOfAConnectionAreBounded(t *testing.T) {
	t.Parallel()
	b := newBroker(t, func(o *Options) { o.Limits.MessageMax = 100_000 })
	declare(t, b.open(), "orders")
	r := b.login()
	// begin is a message without its body, body a piece of one.
	begin := func(channel uint16, size int) []byte {
		m := (&wire.BasicPublish{RoutingKey: []byte("orders")}).AppendFrame(nil, channel)
		m = wire.AppendContent(m, channel, []byte{0, 0}, make([]byte, size), 0)
		return m[:len(m)-size-wire.FrameOverhead]
	}
	body := func(channel uint16, n int) []byte {
		all := wire.AppendContent(nil, channel, []byte{0, 0}, make([]byte, n), 0)
		return all[len(all)-n-wire.FrameOverhead:]
	}
	for ch := uint16(1); ch <= 8; ch++ {
		r.channel(ch)
		r.write(begin(ch, 100_000))
		r.write(body(ch, 90_000))
	}
	// They can be ended, and make room by that.
	for ch := uint16(1); ch <= 8; ch++ {
		r.write(body(ch, 10_000))
	}
	b.ready("orders", 8)
	for ch := uint16(1); ch <= 9; ch++ {
		if ch == 9 {
			r.channel(ch)
		}
		r.write(begin(ch, 100_000))
		r.write(body(ch, 99_000))
	}
	r.closed(wire.ResourceError)
}

func TestReturnsPileUpNoHigherThanTheLimit(t *testing.T) {
	t.Parallel()
	b := newBroker(t, func(o *Options) { o.Limits.WriteBytes, o.Limits.WriteTimeout = 64<<10, 2*patience })
	own := b.open()
	declare(t, own, "own")
	r := b.login()
	r.channel(1)
	m := (&wire.BasicPublish{RoutingKey: []byte("nowhere"), Mandatory: true}).AppendFrame(nil, 1)
	m = wire.AppendContent(m, 1, []byte{0, 0}, make([]byte, 100_000), 131072)
	written := 0
	if err := r.sock.SetWriteDeadline(time.Now().Add(500 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for { // what is returned is not read: before long nothing more is taken
		n, err := r.sock.Write(m)
		written += n
		if err != nil {
			break
		}
		if written > 100<<20 {
			t.Fatal("it takes without end")
		}
	}
	roundTrips(t, own, "own", 50)
}

// While the disk is full the reader of a blocked publisher does not read. That its client is gone
// is noticed all the same, and what the client held goes back.
func TestLostPublisherOnAFullDiskGivesBackWhatItHeld(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	b := startBroker(t, mem, func(o *Options) { o.Limits.PublishBytes = 64 << 10 })
	pub := b.open()
	declare(t, pub, "orders")
	declare(t, pub, "full")
	put(t, pub, "orders", "a", "b", "c")
	b.ready("orders", 3)
	r := b.login(func(_ *wire.ConnectionStartOk, ok *wire.ConnectionTuneOk) { ok.Heartbeat = 600 })
	r.channel(1)
	r.send(1, &wire.BasicConsume{Queue: []byte("orders")})
	expect[wire.BasicConsumeOk](r, 1)
	b.ready("orders", 0)
	mem.SetCapacity(mem.Used())
	m := (&wire.BasicPublish{RoutingKey: []byte("full")}).AppendFrame(nil, 1)
	m = wire.AppendContent(m, 1, []byte{0, 0}, make([]byte, 60_000), 0)
	full, err := b.queues.Find("/", "full", "")
	if err != nil {
		t.Fatal(err)
	}
	isBlocked := func() bool { return b.server.Stats().PublishersBlocked == 1 }
	for sent := int64(1); !isBlocked(); sent++ {
		if sent > 1000 {
			t.Fatal("the disk does not get full")
		}
		r.write(m)
		seed.Await(t, "the message is stored or waits for room", func() bool {
			n, err := full.Ready()
			return err == nil && n == sent || isBlocked()
		})
	}
	// There is room for one message beside the one that is being committed. With the next message
	// the reader waits, and reads nothing more.
	taken := b.server.Stats().Published
	r.write(m)
	r.write(m)
	seed.Await(t, "the reader waits", func() bool { return b.server.Stats().Published == taken+2 })
	if err := r.sock.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for { // so the buffers of the connection get full
		if _, err := r.sock.Write(m); err != nil {
			break
		}
	}
	// Clients agree on heartbeats in whole seconds, and on a busy machine the shortest interval
	// could pass before this test has come so far. So the test adds a faster pulse only now.
	b.server.roster.Each(func(c *connection) {
		if c.pulse != nil {
			t.Cleanup(c.startPulse(20 * time.Millisecond).Stop)
		}
	})
	r.sock.Close()
	b.ready("orders", 3)
	mem.SetCapacity(-1)
	seed.Await(t, "the connection ends", func() bool { return b.server.Stats().Connections == 1 })
	if d, ok, err := pub.Get("orders", true); err != nil || !ok || string(d.Body) != "a" || !d.Redelivered {
		t.Errorf("%v %v %+v", ok, err, d)
	}
}
