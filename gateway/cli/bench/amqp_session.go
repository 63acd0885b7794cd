package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

const (
	theChannel = 1 // each connection has only one channel
	// writeBytes is the size of a producer's writes. frameMaxRequested is the frame size that it
	// requests.
	writeBytes        = 64 << 10
	frameMaxRequested = 128 << 10
)

// session is a client's AMQP connection with one channel. For efficiency, it reads many frames per
// system call, copies nothing, and writes only when it has nothing more to read. It belongs to one
// goroutine, but any goroutine may write whole frames to its connection.
type session struct {
	conn     net.Conn
	r        *round
	patience time.Duration
	frames   *wire.Reader
	frameMax int
	product  string

	out   []byte        // frames that are written before the next read
	idle  func()        // if not nil, called before out is written; it may append to out
	heard time.Duration // time of the last read, according to round.now
	first [stampBytes]byte

	deliver wire.BasicDeliver
	ack     wire.BasicAck
	nack    wire.BasicNack
}

// RefusedError is a broker's connection.close or channel.close.
type RefusedError struct {
	Code uint16
	Text string
	Of   string // the operation that was refused, or ""
}

func (e *RefusedError) Error() string {
	s := fmt.Sprintf("the broker says %d %s", e.Code, e.Text)
	if e.Of != "" {
		s += " about " + e.Of
	}
	return s
}

// Read flushes the pending frames and then reads. It is the source of the field frames.
func (s *session) Read(p []byte) (int, error) {
	if s.idle != nil {
		s.idle()
	}
	if len(s.out) > 0 {
		if _, err := s.conn.Write(s.out); err != nil {
			return 0, err
		}
		s.out = s.out[:0]
	}
	n, err := s.conn.Read(p)
	s.heard = s.r.now()
	return n, err
}

// dial connects to a node, logs in and opens the channel.
func (a *AMQP) dial(ctx context.Context, r *round, node int) (*session, error) {
	conn, err := r.dial(ctx, a.nodes[node].address, a.nodes[node].secure, a.Trust)
	if err != nil {
		return nil, err
	}
	s := &session{conn: conn, r: r, patience: r.load.Patience, frameMax: frameMaxRequested, out: []byte(wire.Header0091)}
	s.frames = wire.NewReader(stream.NewReader(s, frameMaxRequested), frameMaxRequested)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if err := s.open(&a.nodes[node]); err != nil {
		conn.Close()
		return nil, err
	}
	return s, nil
}

func (s *session) open(n *amqpNode) error {
	var b message.TableBuilder
	b.Text("product", "polylog bench")
	b.OpenTable("capabilities")
	for _, can := range []string{"publisher_confirms", "basic.nack", "consumer_cancel_notify", "connection.blocked", "authentication_failure_close"} {
		b.Bool(can, true)
	}
	b.Close()
	properties, err := b.Table()
	if err != nil {
		return err
	}
	if err := s.conn.SetDeadline(time.Now().Add(s.patience)); err != nil {
		return err
	}
	var start wire.ConnectionStart
	if err := s.await(&start); err != nil {
		return err
	}
	s.product = productOf(start.ServerProperties)
	s.tell(0, &wire.ConnectionStartOk{
		ClientProperties: properties.Bytes(), Mechanism: []byte("PLAIN"), Response: []byte("\x00" + n.user + "\x00" + n.password), Locale: []byte("en_US"),
	})
	var tune wire.ConnectionTune
	if err := s.await(&tune); err != nil {
		return err
	}
	if tune.FrameMax > 0 {
		s.frameMax = int(min(int64(tune.FrameMax), frameMaxRequested))
	}
	s.tell(0, &wire.ConnectionTuneOk{ChannelMax: theChannel, FrameMax: uint32(s.frameMax)}) // no heartbeats: a round is short
	s.tell(0, &wire.ConnectionOpen{VirtualHost: []byte(n.vhost)})
	if err := s.await(new(wire.ConnectionOpenOk)); err != nil {
		return err
	}
	s.tell(theChannel, &wire.ChannelOpen{})
	if err := s.await(new(wire.ChannelOpenOk)); err != nil {
		return err
	}
	return s.conn.SetDeadline(time.Time{})
}

// productOf returns the broker's product name from its server properties.
func productOf(properties []byte) string {
	t, _, err := message.ParseTable(properties)
	if err != nil {
		return ""
	}
	if v, ok := t.Get("polylog_version"); ok { // in Polylog, product and version name the RabbitMQ release that it imitates
		version, _ := v.Text()
		return "Polylog " + string(version)
	}
	var name string
	for _, key := range []string{"product", "version"} {
		if v, ok := t.Get(key); ok {
			if text, ok := v.Text(); ok && name == "" {
				name = string(text)
			} else if ok {
				name += " " + string(text)
			}
		}
	}
	return name
}

// tell queues a frame, which is written before the next read.
func (s *session) tell(channel uint16, m wire.Method) { s.out = m.AppendFrame(s.out, channel) }

// call sends a method on the channel and waits for the response.
func (s *session) call(m, answer wire.Method) error {
	if err := s.conn.SetDeadline(time.Now().Add(s.patience)); err != nil {
		return err
	}
	s.tell(theChannel, m)
	if err := s.await(answer); err != nil {
		return fmt.Errorf("%v: %w", m.ID(), err)
	}
	return s.conn.SetDeadline(time.Time{})
}

// await reads the response that must come next.
func (s *session) await(answer wire.Method) error {
	f, id, args, err := s.method()
	if err != nil {
		return err
	}
	if id != answer.ID() {
		return fmt.Errorf("the broker sent %v on channel %d instead of %v", id, f.Channel, answer.ID())
	}
	return answer.Decode(args)
}

// method reads the next method. A close is answered and returned as a *RefusedError.
func (s *session) method() (f wire.Frame, id wire.MethodID, args []byte, err error) {
	for {
		if f, err = s.frames.Next(); errors.Is(err, io.EOF) {
			return f, 0, nil, fmt.Errorf("the broker closed the connection unexpectedly: %w", err)
		} else if err != nil {
			return f, 0, nil, err
		}
		if f.Type != wire.FrameHeartbeat {
			break
		}
	}
	if f.Type != wire.FrameMethod {
		return f, 0, nil, fmt.Errorf("expected a method frame from the broker, got frame type %d", f.Type)
	}
	if id, args, err = wire.SplitMethod(f.Payload); err != nil {
		return f, 0, nil, err
	}
	switch id {
	case wire.ConnectionCloseID:
		var c wire.ConnectionClose
		if err := c.Decode(args); err != nil {
			return f, id, nil, err
		}
		_, err := s.conn.Write((&wire.ConnectionCloseOk{}).AppendFrame(nil, 0))
		return f, id, nil, errors.Join(refused(c.ReplyCode, c.ReplyText, c.ClassID, c.MethodID), err)
	case wire.ChannelCloseID:
		var c wire.ChannelClose
		if err := c.Decode(args); err != nil {
			return f, id, nil, err
		}
		return f, id, nil, refused(c.ReplyCode, c.ReplyText, c.ClassID, c.MethodID)
	}
	return f, id, args, nil
}

func refused(code uint16, text []byte, class, method uint16) error {
	e := &RefusedError{Code: code, Text: string(text)}
	if class != 0 {
		e.Of = wire.MethodID(uint32(class)<<16 | uint32(method)).String()
	}
	return e
}

// next reads the next method of any type. Frequent methods are reused, and are valid only until the
// next call.
func (s *session) next() (wire.Method, error) {
	_, id, args, err := s.method()
	if err != nil {
		return nil, err
	}
	var m wire.Method
	switch id {
	case wire.BasicDeliverID:
		m = &s.deliver
	case wire.BasicAckID:
		m = &s.ack
	case wire.BasicNackID:
		m = &s.nack
	default:
		if m = wire.New(id); m == nil {
			return nil, fmt.Errorf("the broker sent method %v", id)
		}
	}
	return m, m.Decode(args)
}

// body reads a delivery's content, and returns the start of its body, which holds the stamp.
func (s *session) body() ([]byte, error) {
	f, err := s.frames.Next()
	if err != nil {
		return nil, err
	}
	if f.Type != wire.FrameHeader {
		return nil, fmt.Errorf("expected a content header from the broker, got frame type %d", f.Type)
	}
	h, err := wire.ParseHeader(f.Payload)
	if err != nil {
		return nil, err
	}
	have := 0
	for left := h.BodySize; left > 0; {
		if f, err = s.frames.Next(); err != nil {
			return nil, err
		}
		if f.Type != wire.FrameBody || uint64(len(f.Payload)) > left {
			return nil, fmt.Errorf("unexpected frame from the broker (type %d, %d bytes): expected the remaining %d bytes of a message body", f.Type, len(f.Payload), left)
		}
		left -= uint64(len(f.Payload))
		have += copy(s.first[have:], f.Payload)
	}
	return s.first[:have], nil
}

func (s *session) end() error {
	s.idle = nil
	if err := s.conn.SetDeadline(time.Now().Add(s.patience)); err != nil {
		return err
	}
	s.tell(0, &wire.ConnectionClose{ReplyCode: uint16(wire.Success)})
	if err := s.await(new(wire.ConnectionCloseOk)); err != nil {
		return err
	}
	return s.conn.Close()
}
