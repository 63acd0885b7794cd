package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp10/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// link10 is a client's AMQP 1.0 connection with one session. Like session, it copies nothing, and
// writes when it has nothing more to read. It belongs to one goroutine, but any goroutine may write
// whole frames to its connection.
type link10 struct {
	conn     net.Conn
	r        *round
	in       *stream.Reader
	decoder  wire.Decoder
	frameMax int
	nextIn   uint32 // the transfer-id of the broker's next frame
	begin    *wire.Begin

	out   []byte        // frames that are written before the next read
	idle  func()        // if not nil, called before out is written; it may append to out
	heard time.Duration // time of the last read, according to round.now
}

// endlessWindow is a session window that a round does not use up between two flows.
const endlessWindow = math.MaxInt32

// Read flushes the pending frames and then reads. It is the source of the field in.
func (l *link10) Read(p []byte) (int, error) {
	if l.idle != nil {
		l.idle()
	}
	if len(l.out) > 0 {
		if _, err := l.conn.Write(l.out); err != nil {
			return 0, err
		}
		l.out = l.out[:0]
	}
	n, err := l.conn.Read(p)
	l.heard = l.r.now()
	return n, err
}

// dial10 connects to a node, logs in, begins the session and attaches the links, whose handles
// count from 0. It sets the initial delivery-count of a receiver to the broker's.
func (a *AMQP10) dial10(ctx context.Context, r *round, node int, links ...*wire.Attach) (*link10, error) {
	n := &a.nodes[node]
	conn, err := r.dial(ctx, n.address, n.secure, a.Trust)
	if err != nil {
		return nil, err
	}
	l := &link10{conn: conn, r: r, out: []byte(wire.HeaderSASL)}
	l.in = stream.NewReader(l, frameMaxRequested)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.SetDeadline(time.Now().Add(r.load.Patience)) // the read fails too
	err = l.open(n)
	for i := 0; i < len(links) && err == nil; i++ {
		links[i].Handle, links[i].Name = uint32(i), fmt.Sprint("bench-", i)
		l.tell(links[i])
		var answer *wire.Attach
		if answer, err = await10[*wire.Attach](l); err == nil && links[i].Role == wire.Receiver {
			links[i].InitialDeliveryCount = answer.InitialDeliveryCount
		}
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return l, conn.SetDeadline(time.Time{})
}

func (l *link10) open(n *amqpNode) error {
	if err := l.header(wire.HeaderSASL); err != nil {
		return err
	}
	if _, err := await10[*wire.SASLMechanisms](l); err != nil {
		return err
	}
	l.tell(&wire.SASLInit{Mechanism: "PLAIN", Response: []byte("\x00" + n.user + "\x00" + n.password)})
	if outcome, err := await10[*wire.SASLOutcome](l); err != nil {
		return err
	} else if outcome.Code != wire.SASLOK {
		return errors.New("the broker refused the login")
	}
	l.out = append(l.out, wire.HeaderAMQP...)
	if err := l.header(wire.HeaderAMQP); err != nil {
		return err
	}
	l.tell(&wire.Open{ContainerID: "polylog bench", Hostname: "vhost:" + n.vhost, MaxFrameSize: frameMaxRequested})
	open, err := await10[*wire.Open](l)
	if err != nil {
		return err
	}
	if open.IdleTimeout > 0 {
		l.beat(time.Duration(open.IdleTimeout) * time.Millisecond / 2)
	}
	l.frameMax = int(min(open.MaxFrameSize, frameMaxRequested))
	l.tell(&wire.Begin{IncomingWindow: endlessWindow, OutgoingWindow: endlessWindow, HandleMax: math.MaxUint16})
	if l.begin, err = await10[*wire.Begin](l); err == nil {
		l.nextIn = l.begin.NextOutgoingID
	}
	return err
}

// beat sends an empty frame at each interval until the connection is closed, so that the broker
// does not drop a client during a slow round. Every write consists of whole frames, so the
// heartbeat never splits one.
func (l *link10) beat(interval time.Duration) {
	conn := l.conn
	var send func()
	send = func() {
		if _, err := conn.Write(wire.AppendFrame(nil, 0, nil)); err == nil {
			time.AfterFunc(interval, send)
		}
	}
	time.AfterFunc(interval, send)
}

func (l *link10) header(want string) error {
	got, err := l.in.Take(len(want))
	if err == nil && string(got) != want {
		return fmt.Errorf("the broker does not speak AMQP 1.0: it answered %q", got)
	}
	return err
}

// tell queues a frame, which is written before the next read.
func (l *link10) tell(p wire.Performative) { l.out = wire.AppendFrame(l.out, 0, p) }

// await10 reads the response that must come next.
func await10[P wire.Performative](l *link10) (answer P, err error) {
	p, _, err := l.next()
	answer, ok := p.(P)
	if err == nil && !ok {
		err = fmt.Errorf("the broker sent %T instead of %T", p, answer)
	}
	return answer, err
}

// next reads a frame, which is valid until the next call. It returns the error of a detach, an end
// or a close.
func (l *link10) next() (p wire.Performative, payload []byte, err error) {
	for p == nil && err == nil {
		var b []byte
		var h wire.FrameHeader
		if b, err = l.in.Peek(wire.FrameHeaderSize); err == nil {
			h, err = wire.ParseFrameHeader(b, frameMaxRequested)
		}
		if err == nil {
			b, err = l.in.Take(int(h.Size))
		}
		if err == nil && h.BodyAt < h.Size {
			p, payload, err = l.decoder.Decode(b[h.BodyAt:])
		}
	}
	var reported *wire.Error
	switch p := p.(type) {
	case *wire.Transfer:
		l.nextIn++
	case *wire.Detach:
		reported = p.Error
	case *wire.End:
		reported = p.Error
	case *wire.Close:
		reported = p.Error
	}
	if reported != nil {
		return nil, nil, fmt.Errorf("the broker says %w", reported)
	} else if errors.Is(err, io.EOF) {
		return nil, nil, fmt.Errorf("the broker closed the connection unexpectedly: %w", err)
	}
	return p, payload, err
}
