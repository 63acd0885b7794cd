package pipelined

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/protocols/stream"
)

func TestMQTTKeepsTheOrder(t *testing.T)             { mqtt.onOneNode(t, 60) }
func TestMQTTKeepsTheOrderOnThreeNodes(t *testing.T) { mqtt.onThreeNodes(t, 8) }
func TestMQTTKeepsTheOrderOfItsPeers(t *testing.T)   { mqtt.besidePeer(t, harness.LaunchMosquitto) }

// Three topics have retained values when the client comes. It publishes to the second, and has its
// will there. With the ending "read" it gets all its messages before it disconnects.
var mqtt = protocol{
	kinds: []string{"3.1.1", "5", "subscribed", "persistent"},
	requests: []string{
		"subscribe0", "subscribe1", "unsubscribe", "publish0", "publish1", "publish2", "retain0", "retain1", "clear", "ping",
	},
	endings: []string{"read", "disconnect", "lost"},
	chosen: []string{
		"5:subscribe1,unsubscribe,read", "3.1.1:subscribe0,clear,read", "subscribed:publish0,unsubscribe,read",
		"subscribed:retain0,subscribe1,read",
	},
	allows:  func(sequence, string) bool { return true },
	play:    playMQTT,
	address: func(b *harness.Broker) string { return b.MQTT },
}

// mqttClient speaks MQTT packet by packet.
type mqttClient struct {
	socket
	in      *stream.Reader
	decoder wire.Decoder
	connack wire.Connack
	lastID  uint16
	message wire.Publish // the last one
	seen    outcome
}

type packet interface {
	Append([]byte, wire.Version) []byte
}

func connectMQTT(t *testing.T, address string, p wire.Connect) *mqttClient {
	t.Helper()
	c := &mqttClient{socket: dial(t, address), decoder: wire.Decoder{Version: p.Version, FromServer: true}, seen: outcome{}}
	c.in = stream.NewReader(c.Conn, wire.MaxPacketSize)
	c.send(&p)
	f, err := c.decoder.Read(c.in)
	must(t, err)
	must(t, c.connack.Decode(f))
	c.connack.Properties = slices.Clone(c.connack.Properties)
	return c
}

func (c *mqttClient) encode(packets ...packet) (b []byte) {
	for _, p := range packets {
		b = p.Append(b, c.decoder.Version)
	}
	return b
}

func (c *mqttClient) send(packets ...packet) { c.write(c.encode(packets...)) }

func (c *mqttClient) id() uint16 {
	c.lastID++
	return c.lastID
}

func (c *mqttClient) publication(topic, payload string, qos byte, retain bool) *wire.Publish {
	return &wire.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, Retain: retain, PacketID: c.id()}
}

func (c *mqttClient) subscription(filter string, qos byte) *wire.Subscribe {
	return &wire.Subscribe{PacketID: c.id(), Subscriptions: []wire.Subscription{{Filter: []byte(filter), QoS: qos}}}
}

func (c *mqttClient) unsubscription(filter string) *wire.Unsubscribe {
	return &wire.Unsubscribe{PacketID: c.id(), Filters: [][]byte{[]byte(filter)}}
}

type ping struct{}

func (ping) Append(b []byte, _ wire.Version) []byte { return append(b, 0xc0, 0) }

// next describes the next packet, and returns its identifier if it is an answer.
func (c *mqttClient) next() (line string, id uint16) {
	c.t.Helper()
	f, err := c.decoder.Read(c.in)
	if c.hasEnded(err) {
		return "closed", 0
	}
	var codes []wire.Code
	switch f.Type {
	case wire.PUBLISH:
		err = c.message.Decode(f)
	case wire.PUBACK, wire.PUBREC, wire.PUBCOMP:
		var p wire.Ack
		err = p.Decode(f)
		if id = p.PacketID; p.Code.Failed() { // Mosquitto tells of a lack of subscribers
			codes = append(codes, p.Code)
		}
	case wire.SUBACK:
		var p wire.Suback
		err = p.Decode(f)
		id, codes = p.PacketID, p.Codes
	case wire.UNSUBACK:
		var p wire.Unsuback
		err = p.Decode(f)
		id, codes = p.PacketID, p.Codes
	case wire.DISCONNECT:
		var p wire.Disconnect
		err = p.Decode(f)
		codes = append(codes, p.Code)
	}
	must(c.t, err)
	line = f.Type.String()
	for _, code := range codes {
		line += fmt.Sprintf(" %02X", byte(code))
	}
	return line, id
}

// ownIDs is the first packet identifier that is none of a sequence.
const ownIDs = 1000

// noteUntil records packets up to one that done accepts, or to the end of the connection.
func (c *mqttClient) noteUntil(done func(line string, id uint16) bool) {
	c.t.Helper()
	for line, id := c.next(); line != "closed" && !done(line, id); line, id = c.next() {
		if m := &c.message; line == "PUBLISH" {
			_, level, _ := strings.Cut(string(m.Topic), "/")
			c.seen.add("messages", level, string(m.Payload), m.QoS, m.Retain)
		} else if id < ownIDs {
			c.seen.add("answers", line)
		}
	}
}

// awaitMessages sends some bytes, and returns when all messages below a first level have come that
// were due after them. A message of its own marks that point.
func (c *mqttClient) awaitMessages(after []byte, level string) {
	c.t.Helper()
	last, mark := c.lastID, level+"/mark"
	c.lastID = ownIDs
	c.write(append(after, c.encode(c.subscription(mark, 0), c.publication(mark, "", 0, false))...))
	c.noteUntil(func(line string, _ uint16) bool { return line == "PUBLISH" && string(c.message.Topic) == mark })
	c.send(c.unsubscription(mark))
	c.noteUntil(func(_ string, id uint16) bool { return id == c.lastID })
	c.lastID = last
}

func playMQTT(t *testing.T, p play) outcome {
	state, own := p.prefix+"/state/", p.prefix+"/state/b"
	other := connectMQTT(t, p.address, wire.Connect{Version: wire.V5, CleanStart: true})
	other.send(other.publication(state+"a", "old", 1, true), other.publication(own, "old", 0, true), other.publication(state+"c", "old", 1, true))
	other.awaitMessages(nil, p.prefix)

	connect := wire.Connect{
		Version: wire.V5, ClientID: []byte(p.prefix), CleanStart: p.kind != "persistent",
		HasWill: true, Will: wire.Will{Topic: []byte(own), Payload: []byte("will"), Retain: true},
	}
	if p.kind == "3.1.1" || p.kind == "persistent" {
		connect.Version = wire.V311
	}
	c := connectMQTT(t, p.address, connect)
	if p.kind == "subscribed" {
		c.awaitMessages(c.encode(c.subscription(state+"#", 1)), p.prefix)
	}
	var all []byte
	for i, request := range p.requests {
		if all = append(all, c.encodeRequest(request, state, fmt.Sprint("new", i))...); p.waits {
			c.awaitMessages(all, p.prefix)
			all = nil
		}
	}
	if p.ending == "read" {
		c.awaitMessages(all, p.prefix)
		all = nil
	}
	if p.ending != "lost" {
		all = append(all, c.encode(&wire.Disconnect{})...)
	}
	c.write(all)
	c.lose()
	c.noteUntil(func(string, uint16) bool { return false })
	if p.ending != "read" { // a client that leaves is owed nothing
		delete(c.seen, "messages")
	}

	other.awaitMessages(other.encode(other.subscription(state+"#", 0)), p.prefix)
	c.seen["retained"] = slices.Sorted(slices.Values(other.seen["messages"]))
	other.Close()
	return c.seen
}

func (c *mqttClient) encodeRequest(request, state, payload string) []byte {
	name := strings.TrimRight(request, "012")
	qos := request[len(request)-1] - '0'
	switch name {
	case "subscribe":
		return c.encode(c.subscription(state+"#", qos))
	case "unsubscribe":
		return c.encode(c.unsubscription(state + "#"))
	case "clear":
		return c.encode(c.publication(state+"b", "", 0, true))
	case "ping":
		return c.encode(ping{})
	}
	p := c.publication(state+"b", payload, qos, name == "retain")
	if qos == 2 {
		return c.encode(p, &wire.Ack{Type: wire.PUBREL, PacketID: p.PacketID})
	}
	return c.encode(p)
}
