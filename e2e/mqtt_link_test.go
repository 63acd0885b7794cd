package e2e

import (
	"fmt"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// mqttPatience bounds each wait for the broker.
const mqttPatience = time.Minute

// mqttLink is a bare MQTT connection, for tests that a client library cannot serve: they end a
// client between two chosen packets, or need very many clients.
type mqttLink struct {
	conn    net.Conn
	in      *stream.Reader
	version wire.Version
	resumed bool // the broker had the session
}

// dialMQTT connects to a persistent session. The local address from may be nil.
func dialMQTT(from net.Addr, address, id string, v wire.Version) (*mqttLink, error) {
	conn, err := (&net.Dialer{LocalAddr: from, Timeout: mqttPatience}).Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	l := &mqttLink{conn: conn, in: stream.NewReader(conn, 1<<20), version: v}
	l.send(&wire.Connect{ClientID: []byte(id), Properties: wire.Properties{}.AddInt(wire.SessionExpiry, 86400)})
	var answer wire.Connack
	if err = l.expect(wire.CONNACK, answer.Decode); err == nil && answer.Code.Failed() {
		err = fmt.Errorf("%s is refused: %v", id, answer.Code)
	}
	if err != nil {
		l.reset()
		return nil, err
	}
	l.resumed = answer.SessionPresent
	return l, nil
}

// send writes a packet. If that fails, so does the next read.
func (l *mqttLink) send(p interface {
	Append([]byte, wire.Version) []byte
}) {
	l.conn.Write(p.Append(nil, l.version))
}

func (l *mqttLink) next() (wire.Frame, error) {
	l.conn.SetDeadline(time.Now().Add(mqttPatience))
	return wire.Decoder{Version: l.version, FromServer: true}.Read(l.in)
}

func (l *mqttLink) expect(want wire.Type, decode func(wire.Frame) error) error {
	f, err := l.next()
	if err != nil {
		return err
	}
	if f.Type != want {
		return fmt.Errorf("got %v, want %v", f.Type, want)
	}
	return decode(f)
}

func (l *mqttLink) subscribe(filter string, qos byte) error {
	l.send(&wire.Subscribe{PacketID: 1, Subscriptions: []wire.Subscription{{Filter: []byte(filter), QoS: qos}}})
	var answer wire.Suback
	err := l.expect(wire.SUBACK, answer.Decode)
	if err == nil && answer.Codes[0] != wire.Code(qos) {
		err = fmt.Errorf("subscribing to %s: %v", filter, answer.Codes[0])
	}
	return err
}

// reset ends the connection as the death of the client's process does: unread packets are lost.
func (l *mqttLink) reset() {
	if tcp, is := l.conn.(*net.TCPConn); is { // a simulated connection has no such option
		tcp.SetLinger(0)
	}
	l.conn.Close()
}
