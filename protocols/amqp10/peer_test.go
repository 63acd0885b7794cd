package amqp10

import (
	"bufio"
	"cmp"
	"io"
	"math"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/viewlayer/message/amqptype"
)

// peer is a client that sends frames as it is told, for what the libraries cannot do.
type peer struct {
	*broker
	sock     net.Conn
	in       *bufio.Reader
	nextID   uint32
	frameMax uint32 // 0: large
	payload  []byte // of the last frame
}

func (b *broker) connect() *peer {
	b.t.Helper()
	sock := b.socket()
	b.t.Cleanup(func() { sock.Close() })
	sock.SetDeadline(time.Now().Add(patience))
	return &peer{broker: b, sock: sock, in: bufio.NewReader(sock)}
}

// peer returns a peer that has logged in as guest, with a session on channel 0.
func (b *broker) peer() *peer {
	b.t.Helper()
	return b.connect().open()
}

// peerAs is peer for a user that permit has made.
func (b *broker) peerAs(user string) *peer {
	b.t.Helper()
	return b.loginAs(user).open()
}

func (b *broker) loginAs(user string) *peer {
	b.t.Helper()
	p := b.connect()
	p.raw([]byte(wire.HeaderSASL))
	p.header(wire.HeaderSASL)
	expect[*wire.SASLMechanisms](p)
	p.send(&wire.SASLInit{Mechanism: "PLAIN"})
	expect[*wire.SASLChallenge](p)
	p.send(&wire.SASLResponse{Response: []byte("\x00" + user + "\x00sesame")})
	expect[*wire.SASLOutcome](p)
	return p
}

func (p *peer) open() *peer {
	p.t.Helper()
	p.raw([]byte(wire.HeaderAMQP))
	p.header(wire.HeaderAMQP)
	p.send(&wire.Open{ContainerID: "peer", MaxFrameSize: cmp.Or(p.frameMax, 1<<20), ChannelMax: 9})
	expect[*wire.Open](p)
	p.send(&wire.Begin{IncomingWindow: math.MaxInt32, HandleMax: math.MaxUint32})
	expect[*wire.Begin](p)
	return p
}

func (p *peer) raw(b []byte) {
	p.t.Helper()
	_, err := p.sock.Write(b)
	p.check(err)
}

func (p *peer) header(want string) {
	p.t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(p.in, got); err != nil || string(got) != want {
		p.t.Fatalf("got the header %q, %v; want %q", got, err, want)
	}
}

func (p *peer) send(f wire.Performative) { p.raw(wire.AppendFrame(nil, 0, f)) }

func frameOf(body ...[]byte) []byte {
	b, mark := wire.BeginFrame(nil, wire.FrameAMQP, 0)
	for _, part := range body {
		b = append(b, part...)
	}
	return wire.EndFrame(b, mark, 0)
}

// transfer sends a frame with the next delivery-id, and returns that id.
func (p *peer) transfer(t wire.Transfer, payload []byte) uint32 {
	id := p.nextID
	if t.DeliveryID, t.DeliveryTag = wire.Some(id), []byte{byte(id)}; !t.More {
		p.nextID++
	}
	p.raw(frameOf(t.AppendTo(nil), payload))
	return id
}

// dataSection returns a message that has only a body.
func dataSection(body string) []byte {
	return amqptype.AppendBinary(amqptype.AppendDescriptor(nil, 0x75), []byte(body))
}

// next returns the next performative, or nil for an empty frame.
func (p *peer) next() wire.Performative {
	p.t.Helper()
	start, err := p.in.Peek(wire.FrameHeaderSize)
	p.check(err)
	h, err := wire.ParseFrameHeader(start, cmp.Or(p.frameMax, math.MaxInt32))
	p.check(err)
	b := make([]byte, h.Size)
	_, err = io.ReadFull(p.in, b)
	if p.check(err); h.BodyAt == h.Size {
		return nil
	}
	f, payload, err := new(wire.Decoder).Decode(b[h.BodyAt:])
	p.check(err)
	p.payload = payload
	return f
}

// expect returns the next performative of a type. It skips only flows and empty frames.
func expect[P wire.Performative](p *peer) P {
	p.t.Helper()
	for {
		f := p.next()
		if wanted, ok := f.(P); ok {
			return wanted
		}
		if _, isFlow := f.(*wire.Flow); f != nil && !isFlow {
			p.t.Fatalf("got %T %+v, want %T", f, f, *new(P))
		}
	}
}

// attachSender attaches a link to a target, and returns its credit.
func (p *peer) attachSender(handle uint32, target *wire.Target) uint32 {
	p.t.Helper()
	p.send(&wire.Attach{Name: "sender", Handle: handle, SendMode: wire.SendMixed, Target: target, InitialDeliveryCount: wire.Some(0)})
	if a := expect[*wire.Attach](p); a.Target == nil {
		p.t.Fatalf("the link was refused: %v", expect[*wire.Detach](p).Error)
	}
	return expect[*wire.Flow](p).LinkCredit.Value
}

func targetAt(address string) *wire.Target {
	return &wire.Target{Terminus: wire.Terminus{Address: address}}
}

// reported checks the condition of an error in a frame.
func (p *peer) reported(e *wire.Error, condition string) {
	p.t.Helper()
	if e == nil || e.Condition != condition {
		p.t.Fatalf("got the error %v, want %s", e, condition)
	}
}
