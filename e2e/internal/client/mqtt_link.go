package client

import (
	"fmt"
	"net"
	"time"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// MQTTPatience bounds each wait for the broker.
const MQTTPatience = time.Minute

// MQTTLink is a bare MQTT connection, for tests that a client library cannot serve: they end a
// client between two chosen packets, or need very many clients.
type MQTTLink struct {
	conn    net.Conn
	in      *stream.Reader
	version wire.Version
	Resumed bool // the broker had the session
}

// DialMQTT connects to a persistent session. The local address from may be nil.
func DialMQTT(from net.Addr, address, id string, v wire.Version) (*MQTTLink, error) {
	conn, err := (&net.Dialer{LocalAddr: from, Timeout: MQTTPatience}).Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	l := &MQTTLink{conn: conn, in: stream.NewReader(conn, 1<<20), version: v}
	l.Send(&wire.Connect{ClientID: []byte(id), Properties: wire.Properties{}.AddInt(wire.SessionExpiry, 86400)})
	var answer wire.Connack
	if err = l.Expect(wire.CONNACK, answer.Decode); err == nil && answer.Code.Failed() {
		err = fmt.Errorf("%s is refused: %v", id, answer.Code)
	}
	if err != nil {
		l.Reset()
		return nil, err
	}
	l.Resumed = answer.SessionPresent
	return l, nil
}

// Send writes a packet. If that fails, so does the next read.
func (l *MQTTLink) Send(p interface {
	Append([]byte, wire.Version) []byte
}) {
	l.conn.Write(p.Append(nil, l.version))
}

// Next reads one packet.
func (l *MQTTLink) Next() (wire.Frame, error) {
	l.conn.SetDeadline(time.Now().Add(MQTTPatience))
	return wire.Decoder{Version: l.version, FromServer: true}.Read(l.in)
}

// Expect decodes the next packet, which must have the wanted type.
func (l *MQTTLink) Expect(want wire.Type, decode func(wire.Frame) error) error {
	f, err := l.Next()
	if err != nil {
		return err
	}
	if f.Type != want {
		return fmt.Errorf("got %v, want %v", f.Type, want)
	}
	return decode(f)
}

// Subscribe returns an error unless the broker grants exactly this QoS.
func (l *MQTTLink) Subscribe(filter string, qos byte) error {
	l.Send(&wire.Subscribe{PacketID: 1, Subscriptions: []wire.Subscription{{Filter: []byte(filter), QoS: qos}}})
	var answer wire.Suback
	err := l.Expect(wire.SUBACK, answer.Decode)
	if err == nil && answer.Codes[0] != wire.Code(qos) {
		err = fmt.Errorf("subscribing to %s: %v", filter, answer.Codes[0])
	}
	return err
}

// Reset ends the connection as the death of the client's process does: unread packets are lost.
func (l *MQTTLink) Reset() {
	if tcp, is := l.conn.(*net.TCPConn); is { // a simulated connection has no such option
		tcp.SetLinger(0)
	}
	l.conn.Close()
}
