package amqp10

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// rawSession is a receiver that chooses its windows, ranges and echoes, as no client library lets
// it.
type rawSession struct {
	*broker
	sock    net.Conn
	decoder wire.Decoder
	frames  uint32 // transfer frames that it has read
	window  uint32
	nextID  uint32 // the delivery id that is due
}

func (b *broker) rawSession(window uint32) *rawSession {
	b.t.Helper()
	sock, err := net.Dial("tcp", b.addr)
	b.check(err)
	b.t.Cleanup(func() { sock.Close() })
	b.check(sock.SetDeadline(time.Now().Add(patience)))
	r := &rawSession{broker: b, sock: sock, window: window}
	_, err = io.WriteString(sock, wire.HeaderAMQP)
	b.check(err)
	r.write(&wire.Open{ContainerID: "raw", MaxFrameSize: 1024, ChannelMax: 1})
	r.write(&wire.Begin{IncomingWindow: window, HandleMax: 10})
	_, err = io.ReadFull(sock, make([]byte, len(wire.HeaderAMQP)))
	b.check(err)
	expectFrame[*wire.Open](r)
	expectFrame[*wire.Begin](r)
	return r
}

func (r *rawSession) write(p wire.Performative) {
	r.t.Helper()
	_, err := r.sock.Write(wire.AppendFrame(nil, 0, p))
	r.check(err)
}

func expectFrame[P wire.Performative](r *rawSession) (p P, payload []byte) {
	r.t.Helper()
	frame := make([]byte, 1024)
	_, err := io.ReadFull(r.sock, frame[:wire.FrameHeaderSize])
	r.check(err)
	h, err := wire.ParseFrameHeader(frame, uint32(len(frame)))
	r.check(err)
	_, err = io.ReadFull(r.sock, frame[wire.FrameHeaderSize:h.Size])
	r.check(err)
	got, payload, err := r.decoder.Decode(frame[h.BodyAt:h.Size])
	r.check(err)
	p, ok := got.(P)
	if !ok {
		r.t.Fatalf("got %T %+v, want %T", got, got, p)
	}
	return p, payload
}

func mapOf(key string, n int64) amqptype.Value {
	b, mark := amqptype.Begin(nil)
	return amqptype.MustParse(amqptype.EndMap(amqptype.AppendLong(amqptype.AppendSymbol(b, key), n), mark))
}

func (r *rawSession) attach(handle uint32, queue string, change ...func(*wire.Attach)) {
	r.t.Helper()
	a := &wire.Attach{Name: fmt.Sprint(handle), Handle: handle, Role: wire.Receiver, Source: &wire.Source{}, Target: &wire.Target{}}
	a.Source.Address = queueAddress(queue)
	for _, f := range change {
		f(a)
	}
	r.write(a)
	if reply, _ := expectFrame[*wire.Attach](r); reply.Source == nil {
		r.t.Fatal("the link is refused")
	}
}

func (r *rawSession) detach(handle uint32) {
	r.t.Helper()
	r.write(&wire.Detach{Handle: handle, Closed: true})
	expectFrame[*wire.Detach](r)
}

func (r *rawSession) flow(handle, count, credit uint32, change ...func(*wire.Flow)) {
	r.t.Helper()
	f := &wire.Flow{
		NextIncomingID: wire.Some(r.frames), IncomingWindow: r.window,
		Handle: wire.Some(handle), DeliveryCount: wire.Some(count), LinkCredit: wire.Some(credit),
	}
	for _, c := range change {
		c(f)
	}
	r.write(f)
}

func withDrain(f *wire.Flow) { f.Drain = true }

func (r *rawSession) openWindow(frames uint32) {
	r.window = frames
	r.write(&wire.Flow{NextIncomingID: wire.Some(r.frames), IncomingWindow: frames})
}

func (r *rawSession) expectFlow(count, credit uint32, drain bool) {
	r.t.Helper()
	if f, _ := expectFrame[*wire.Flow](r); f.DeliveryCount.Value != count || f.LinkCredit.Value != credit || f.Drain != drain || f.NextOutgoingID != r.frames {
		r.t.Fatalf("got %+v after %d frames, want count %d, credit %d and drain %v", f, r.frames, count, credit, drain)
	}
}

// expectQuiet checks that no frame precedes the answer to an echo of the session.
func (r *rawSession) expectQuiet() {
	r.t.Helper()
	r.write(&wire.Flow{NextIncomingID: wire.Some(r.frames), Echo: true})
	r.expectFlow(0, 0, false)
}

// part reads one transfer, and checks that delivery ids have no gaps.
func (r *rawSession) part() (payload []byte, more bool) {
	r.t.Helper()
	t, payload := expectFrame[*wire.Transfer](r)
	if r.frames++; t.DeliveryID.Set {
		if t.DeliveryID.Value != r.nextID {
			r.t.Fatalf("got delivery %d, want %d", t.DeliveryID.Value, r.nextID)
		}
		r.nextID++
	}
	return payload, t.More
}

func (r *rawSession) expectBodies(bodies ...string) {
	r.t.Helper()
	for _, body := range bodies {
		var whole, payload []byte
		for more := true; more; whole = append(whole, payload...) {
			payload, more = r.part()
		}
		if !bytes.HasSuffix(whole, []byte(body)) {
			r.t.Fatalf("got %.200q, want the body %.40q", whole, body)
		}
	}
}

func (r *rawSession) settle(first, last uint32, kind wire.StateKind) {
	r.write(&wire.Disposition{Role: wire.Receiver, First: first, Last: last, Settled: true, State: wire.State{Kind: kind}})
}

func TestCreditCountsTransfersAndNotOutcomes(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 5, nil)
	r := b.rawSession(100)
	r.attach(0, "q")
	r.flow(0, 0, 2)
	r.expectBodies("0", "1")
	r.settle(0, 1, wire.Accepted)
	r.flow(0, 0, 3) // as if it had crossed the two transfers
	r.expectBodies("2")
	r.flow(0, 3, 0, func(f *wire.Flow) { f.Echo = true })
	r.expectFlow(3, 0, false)
	b.ready("q", 2)
}

func TestDrainIsAnsweredAfterAllThatIsReady(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 2, nil)
	r := b.rawSession(100)
	r.attach(0, "q")
	r.flow(0, 0, math.MaxUint32, withDrain)
	r.expectBodies("0", "1")
	r.expectFlow(math.MaxUint32, 0, true)

	r.settle(0, 1, wire.Released)
	r.flow(0, math.MaxUint32, 5, withDrain) // the count wraps
	r.expectBodies("0", "1")
	r.expectFlow(4, 0, true)

	b.enqueue("q", "2")
	r.flow(0, 4, 1, withDrain)
	r.expectBodies("2")
	r.expectFlow(5, 0, true)
	r.flow(0, 5, 0, withDrain)
	r.expectFlow(5, 0, true)
}

func TestDrainDoesNotWaitForTheClientToSettle(t *testing.T) {
	t.Parallel()
	b := startBroker(t, func(o *Options) { o.Limits.UnackedMax = 2 })
	b.stock("q", 3, nil)
	r := b.rawSession(100)
	r.attach(0, "q")
	r.flow(0, 0, 10, withDrain)
	r.expectBodies("0", "1")
	r.expectFlow(10, 0, true)
	r.flow(0, 10, 10)
	r.settle(0, 0, wire.Accepted)
	r.expectBodies("2")
}

func TestWindowStallsAMessageHalfway(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.declare("q", nil)
	body := strings.Repeat("0123456789", 500)
	b.enqueue("q", body)
	b.enqueue("q", "next")
	r := b.rawSession(2)
	r.attach(0, "q")
	r.flow(0, 0, 5, withDrain)
	first, _ := r.part()
	second, _ := r.part()
	r.expectQuiet()
	r.openWindow(100)
	r.expectBodies(body[len(first)+len(second):], "next")
	r.expectFlow(5, 0, true)
}

func TestDetachRequeuesStalledMessagesAndLeavesNoGap(t *testing.T) {
	t.Parallel()
	for _, mode := range []uint8{wire.SendUnsettled, wire.SendSettled} {
		b := startBroker(t)
		b.declare("q", nil)
		body := strings.Repeat("x", 5000)
		b.enqueue("q", body)
		b.enqueue("q", "next")
		r := b.rawSession(2)
		r.attach(0, "q", func(a *wire.Attach) { a.SendMode = mode })
		r.flow(0, 0, 5)
		r.part()
		r.part()
		r.detach(0)
		r.window = 100
		r.attach(1, "q")
		r.flow(1, 0, 5)
		r.expectBodies(body, "next")
	}
}

func TestStalledMessageCountsInTheMemoryBudget(t *testing.T) {
	t.Parallel()
	memory := budget.New(8 << 20)
	b := startOn(t, logstore.Options{FS: vfs.NewMem(), Memory: memory})
	b.declare("q", nil)
	b.enqueue("q", strings.Repeat("x", 1<<20))
	r := b.rawSession(1)
	r.attach(0, "q")
	r.flow(0, 0, 1)
	r.part()
	seed.Await(t, "the message is counted", func() bool { return memory.Stats().Used[budget.Outgoing] >= 1<<20-1024 })
	r.sock.Close()
	b.ready("q", 1)
}

func TestOneRangeSettlesTheMessagesOfSeveralLinks(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	r := b.rawSession(100)
	for handle, name := range []string{"a", "b"} {
		b.stock(name, 2, nil)
		r.attach(uint32(handle), name)
		r.flow(uint32(handle), 0, 2)
		r.expectBodies("0", "1")
	}
	r.write(&wire.Disposition{Role: wire.Receiver, Last: 3, State: wire.State{Kind: wire.Received}})
	r.settle(1, 2, wire.Accepted)
	r.settle(math.MaxUint32-5, 1<<30, wire.NoState)
	b.ready("a", 1)
	b.ready("b", 1)
	r.settle(2, 1, wire.Accepted)
	if end, _ := expectFrame[*wire.End](r); end.Error.Condition != wire.InvalidField {
		t.Errorf("a backward range ends the session with %v", end.Error)
	}
}

func TestLedgerFindsIDsAcrossTheWrap(t *testing.T) {
	t.Parallel()
	g, links := ledger{sent: 3<<32 - 2, streamed: new(atomic.Int64)}, make([]consumer, 4)
	for i := range links {
		g.nextID()
		g.enter(unsettled{consumer: &links[i]}, math.MaxInt)
	}
	if got := g.take(nil, math.MaxUint32, 0); len(got) != 2 || got[0].consumer != &links[1] || got[1].consumer != &links[2] {
		t.Errorf("the range across the wrap has %v", got)
	}
	if got := g.take(nil, math.MaxUint32-9, 9); len(got) != 2 || len(g.entries) != 0 {
		t.Errorf("the rest is %v, and %d entries stay", got, len(g.entries))
	}
}

func TestBrowserTakesNothingFromATemporaryQueue(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	r := b.rawSession(100)
	r.write(&wire.Attach{Name: "owner", Handle: 2, Role: wire.Receiver, Source: &wire.Source{Terminus: wire.Terminus{Dynamic: true}}})
	reply, _ := expectFrame[*wire.Attach](r)
	name := strings.TrimPrefix(reply.Source.Address, "/queues/")
	b.enqueue(name, "kept")
	for handle := range uint32(2) {
		r.attach(handle, name, func(a *wire.Attach) { a.SendMode, a.Source.DistributionMode = wire.SendSettled, distributionCopy })
		r.flow(handle, 0, 2, withDrain)
		r.expectBodies("kept")
		r.expectFlow(2, 0, true)
	}
}

func TestBrowserTakesNothing(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.stock("q", 3, nil)
	r := b.rawSession(100)
	r.attach(0, "q", func(a *wire.Attach) { a.Source.DistributionMode = distributionCopy })
	r.flow(0, 0, 10, withDrain)
	r.expectBodies("0", "1", "2")
	r.expectFlow(10, 0, true)
	r.settle(0, 2, wire.Accepted)
	r.detach(0)
	if n := b.count("q"); n != 3 {
		t.Errorf("%d messages are left", n)
	}
}
