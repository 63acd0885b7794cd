package bench

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// packetIDs is how many packet identifiers there are. They count from 1.
const packetIDs = 1<<16 - 1

// mqttConnection is a client's connection. It buffers its responses and writes them when it has
// nothing more to read. One goroutine reads, and any goroutine may call send.
type mqttConnection struct {
	conn       net.Conn
	r          *round
	version    wire.Version
	in         *stream.Reader
	receiveMax int // how many unacknowledged messages the broker accepts

	out   []byte        // packets to write before the next read
	idle  func()        // called before each read
	heard time.Duration // time of the last read, according to round.now
}

// dial connects to a node. The name distinguishes the clients of a round.
func (m *MQTT) dial(ctx context.Context, r *round, node int, name string) (*mqttConnection, error) {
	conn, err := r.dial(ctx, m.nodes[node].Host, m.nodes[node].Scheme == "mqtts", m.Trust)
	if err != nil {
		return nil, err
	}
	c := &mqttConnection{conn: conn, r: r, version: m.version, receiveMax: packetIDs, idle: func() {}}
	c.in = stream.NewReader(c, wire.MaxPacketSize)
	context.AfterFunc(ctx, c.close)
	hello := wire.Connect{CleanStart: true, ClientID: fmt.Appendf(nil, "bench%08x%s", uint32(r.id), name)}
	if user := m.nodes[node].User; user != nil {
		password, hasPassword := user.Password()
		hello.HasUserName, hello.UserName = true, []byte(user.Username())
		hello.HasPassword, hello.Password = hasPassword, []byte(password)
	}
	if err := c.connect(&hello); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *mqttConnection) connect(hello *wire.Connect) error {
	var answer wire.Connack
	if err := c.call(hello.Append(nil, c.version), wire.CONNACK, answer.Decode); err != nil {
		return err
	}
	if answer.Code.Failed() {
		return mqttRefusal("refused the connection", answer.Code, answer.Properties)
	}
	if n, found := answer.Properties.Int(wire.ReceiveMaximum); found {
		c.receiveMax = int(n)
	}
	return nil
}

// call sends a request, and decodes the next packet as its answer.
func (c *mqttConnection) call(request []byte, answer wire.Type, decode func(wire.Frame) error) error {
	if err := c.conn.SetDeadline(time.Now().Add(c.r.load.Patience)); err != nil {
		return err
	}
	c.out = append(c.out, request...)
	f, err := c.next()
	if err != nil {
		return fmt.Errorf("waiting for %v: %w", answer, err)
	}
	if f.Type != answer {
		return fmt.Errorf("the broker sent %v instead of %v", f.Type, answer)
	}
	if err := decode(f); err != nil {
		return err
	}
	return c.conn.SetDeadline(time.Time{})
}

func mqttRefusal(what string, code wire.Code, properties wire.Properties) error {
	if reason, found := properties.Bytes(wire.ReasonString); found {
		return fmt.Errorf("the broker %s: %v: %s", what, code, reason)
	}
	return fmt.Errorf("the broker %s: %v", what, code)
}

// Read writes the buffered responses and then reads. Only c.in calls it.
func (c *mqttConnection) Read(p []byte) (int, error) {
	if err := c.flush(); err != nil {
		return 0, err
	}
	n, err := c.conn.Read(p)
	c.heard = c.r.now()
	return n, err
}

func (c *mqttConnection) flush() (err error) {
	c.idle()
	if len(c.out) > 0 {
		err = c.send(c.out)
		c.out = c.out[:0]
	}
	return err
}

func (c *mqttConnection) send(packets []byte) error {
	if err := c.conn.SetWriteDeadline(time.Now().Add(c.r.load.Patience)); err != nil {
		return err
	}
	_, err := c.conn.Write(packets)
	return err
}

// next returns the next packet. It turns a DISCONNECT into an error.
func (c *mqttConnection) next() (wire.Frame, error) {
	f, err := wire.Decoder{Version: c.version, FromServer: true}.Read(c.in)
	if err == nil && f.Type == wire.DISCONNECT {
		var p wire.Disconnect
		if err = p.Decode(f); err == nil {
			err = mqttRefusal("disconnected", p.Code, p.Properties)
		}
	}
	return f, err
}

func (c *mqttConnection) answer(t wire.Type, packetID uint16) {
	c.out = (&wire.Ack{Type: t, PacketID: packetID}).Append(c.out, c.version)
}

// ping asks for a PINGRESP, which shows that the broker has read all that was sent before.
func (c *mqttConnection) ping() error {
	if err := c.conn.SetDeadline(time.Now().Add(c.r.load.Patience)); err != nil {
		return err
	}
	return c.send(wire.AppendPingreq(nil))
}

func (c *mqttConnection) disconnect() error {
	c.out = new(wire.Disconnect).Append(c.out, c.version)
	return c.flush()
}

func (c *mqttConnection) ready(context.Context) error { return nil }
func (c *mqttConnection) close()                      { c.conn.Close() }
