package pipelined

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/admin"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
	amqpwire "github.com/polylog-broker/polylog/protocols/amqp/wire"
	amqp10wire "github.com/polylog-broker/polylog/protocols/amqp10/wire"
	mqttwire "github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// The limits that all brokers are given.
const (
	frameMax   = 8192 // the least that RabbitMQ takes
	messageMax = 20000
	packetMax  = 2000
	receiveMax = 4
	aliasMax   = 64
)

// servers has the addresses of Polylog, or of RabbitMQ and Mosquitto.
type servers struct{ amqp, http, mqtt string }

// limitCases say what a client at a limit is answered. Where Mosquitto differs, Polylog follows the
// specification. Mosquitto does not count the bytes of a packet's length.
var limitCases = []struct {
	name   string
	try    func(*testing.T, servers) string
	want   string
	theirs string // if the peer answers otherwise
}{
	{"0-9-1: any channel number", openChannels(2, 65535), "channel.open-ok", ""},
	{"0-9-1: a channel too many", openChannels(3, 2, 3, 4), "connection.close 530", ""},
	{"0-9-1: the user's last channel, and one more", openUsersChannels, "channel.open-ok, connection.close 530", ""},
	{"0-9-1: a payload of frame-max", publishFrames(frameMax, frameMax), "basic.return", ""},
	{"0-9-1: a larger payload", publishFrames(frameMax+1, frameMax+1), "connection.close 501", ""},
	{"0-9-1: the largest body", publishFrames(messageMax, 4000), "basic.return", ""},
	{"0-9-1: a larger body", publishFrames(messageMax+1, 4000), "channel.close 406", ""},

	{"1.0: channel-max as a number", beginOn(9), "begin", ""},
	{"1.0: a higher channel", beginOn(10), "close amqp:connection:framing-error", ""},
	{"1.0: handle-max as a number", attachAs(9, 9), "attach", ""},
	{"1.0: a handle above the client's maximum", attachAs(9, 10), "end amqp:connection:framing-error", ""},
	{"1.0: a handle above the broker's maximum", attachAs(math.MaxUint32, 1<<20), "end amqp:connection:framing-error", ""},
	{"1.0: a frame that only the broker takes", sendFrame(512, 2000), "disposition", ""},
	{"1.0: the largest message", sendFrame(1<<16, messageMax), "disposition", ""},
	{"1.0: a larger message", sendFrame(1<<16, messageMax+1), "detach amqp:link:message-size-exceeded", "end amqp:link:message-size-exceeded"},
	{"1.0: a session too many for the user", beginUsersSessions, "close amqp:resource-limit-exceeded", "begin"},

	{"MQTT: all unreleased publishes", publishMany(mqttwire.V5, 2, receiveMax), "PUBREC", ""},
	{"MQTT: an unreleased publish too many", publishMany(mqttwire.V5, 2, receiveMax+1), "DISCONNECT 93", "PUBREC 97"},
	{"MQTT: the same in version 3", publishMany(mqttwire.V311, 2, receiveMax+1), "PUBREC", ""},
	{"MQTT: many publishes with QoS 1", publishMany(mqttwire.V5, 1, 10*receiveMax), "PUBACK", ""},
	{"MQTT: the highest alias", publishByAlias("limits/a", aliasMax), "PUBACK", ""},
	{"MQTT: a higher alias", publishByAlias("limits/a", aliasMax+1), "DISCONNECT 94", ""},
	{"MQTT: alias 0", publishByAlias("limits/a", 0), "DISCONNECT 94", "DISCONNECT 81"},
	{"MQTT: an alias without a topic", publishByAlias("", 1), "DISCONNECT 82", ""},
	{"MQTT: the largest packet", publishPacket(packetMax), "PUBACK", ""},
	{"MQTT: a packet with a byte more", publishPacket(packetMax + 1), "DISCONNECT 95", "PUBACK"},
	{"MQTT: a much larger packet", publishPacket(packetMax + 10), "DISCONNECT 95", ""},
	{"MQTT: the client's largest packet", receivePacket(200), "1 messages", ""},
	{"MQTT: a larger packet for the client", receivePacket(201), "0 messages", "1 messages"},
}

func TestLimitsCountAndRefuseAsListed(t *testing.T) {
	t.Parallel()
	var args []string
	for name, n := range map[string]int{"amqp.message_max": messageMax, "mqtt.packet_max": packetMax, "mqtt.receive_max": receiveMax} {
		args = append(args, "--set", fmt.Sprint(name, "=", n))
	}
	b := harness.Start(t, harness.Options{Args: args, Env: harness.AnonymousLocal()})
	for _, c := range limitCases {
		t.Run(c.name, func(t *testing.T) {
			client.ExpectFields(t, c.want, c.try(t, servers{b.AMQP, b.HTTP, b.MQTT}))
		})
	}
}

func TestLimitsOfThePeersCountAndRefuseAsListed(t *testing.T) {
	seed.Soak(t)
	port, err := harness.FreePort()
	must(t, err)
	rabbit := startPeer(t, harness.LaunchRabbitMQ, "management.tcp.ip = 127.0.0.1", fmt.Sprint("management.tcp.port = ", port),
		fmt.Sprint("max_message_size = ", messageMax))
	mosquitto := startPeer(t, harness.LaunchMosquitto, fmt.Sprint("max_topic_alias ", aliasMax),
		fmt.Sprint("max_packet_size ", packetMax), fmt.Sprint("max_inflight_messages ", receiveMax))
	for _, c := range limitCases {
		t.Run(c.name, func(t *testing.T) {
			client.ExpectFields(t, cmp.Or(c.theirs, c.want), c.try(t, servers{rabbit.Address, fmt.Sprint("127.0.0.1:", port), mosquitto.Address}))
		})
	}
}

// openChannels opens further channels beside channel 1.
func openChannels(channelMax uint16, ids ...uint16) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) (last string) {
		c := loginAMQP(t, s.amqp, "guest", amqpwire.ConnectionTuneOk{ChannelMax: channelMax, FrameMax: frameMax})
		for _, id := range ids {
			last = c.describe(c.ask(id, &amqpwire.ChannelOpen{}))
		}
		return last
	}
}

// newLimitedUser returns a user who may have two channels.
func newLimitedUser(t *testing.T, s servers) string {
	name := fmt.Sprint("user", plays.Add(1))
	admin.CallAPI(t, s.http, "PUT users/"+name, `{"password": "guest", "tags": ""}`)
	admin.CallAPI(t, s.http, "PUT permissions/%2F/"+name, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	admin.CallAPI(t, s.http, "PUT user-limits/"+name+"/max-channels", `{"value": 2}`)
	return name
}

// openUsersChannels tries again with longer pauses, because RabbitMQ counts a user's channels in
// the background and tells nobody when it has.
func openUsersChannels(t *testing.T, s servers) (answers string) {
	for pause := time.Millisecond; pause < client.Patience; pause *= 4 {
		c := loginAMQP(t, s.amqp, newLimitedUser(t, s), usualLimits)
		answers = c.describe(c.ask(10, &amqpwire.ChannelOpen{}))
		time.Sleep(pause)
		if answers += ", " + c.describe(c.ask(20, &amqpwire.ChannelOpen{})); !strings.HasSuffix(answers, "open-ok") {
			break
		}
	}
	return answers
}

// publishFrames publishes an unroutable body in pieces.
func publishFrames(size, piece int) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c := loginAMQP(t, s.amqp, "guest", amqpwire.ConnectionTuneOk{ChannelMax: 1, FrameMax: frameMax})
		c.write(publication("", strings.Repeat("x", size), piece+amqpwire.FrameOverhead))
		return c.describe(c.next())
	}
}

func describe10(p amqp10wire.Performative) string {
	var refusal *amqp10wire.Error
	switch p := p.(type) {
	case nil:
		return "closed"
	case *amqp10wire.Close:
		refusal = p.Error
	case *amqp10wire.End:
		refusal = p.Error
	case *amqp10wire.Detach:
		refusal = p.Error
	case *amqp10wire.Disposition:
		refusal = p.State.Error
	}
	name := strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", p), "*wire."))
	if refusal != nil {
		name += " " + refusal.Condition
	}
	return name
}

func beginOn(channel uint16) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		return describe10(loginAMQP10(t, s.amqp, "guest", usualOpen).ask(channel, &usualBegin))
	}
}

func beginUsersSessions(t *testing.T, s servers) (last string) {
	c := loginAMQP10(t, s.amqp, newLimitedUser(t, s), usualOpen)
	for channel := range uint16(3) {
		last = describe10(c.ask(channel, &usualBegin))
	}
	return last
}

func attachAs(handleMax, handle uint32) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c, begin := loginAMQP10(t, s.amqp, "guest", usualOpen), usualBegin
		begin.HandleMax = handleMax
		c.ask(0, &begin)
		return describe10(c.ask(0, attachment("sender", handle, amqp10wire.Sender, "/exchanges/amq.fanout")))
	}
}

// sendFrame sends a message of a size in one frame, as a client that itself takes only frames of another.
func sendFrame(takes uint32, size int) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c := loginAMQP10(t, s.amqp, "guest", amqp10wire.Open{MaxFrameSize: takes})
		c.ask(0, &usualBegin)
		c.ask(0, attachment("sender", 0, amqp10wire.Sender, "/exchanges/amq.fanout"))
		c.next() // the credit
		const sectionHead = 8
		c.write(c.transfer(0, false, amqp10.NewMessage(make([]byte, size-sectionHead))))
		return describe10(c.answer())
	}
}

func connectFresh(t *testing.T, s servers, v mqttwire.Version, properties mqttwire.Properties) *mqttClient {
	return connectMQTT(t, s.mqtt, mqttwire.Connect{Version: v, CleanStart: true, Properties: properties})
}

// publishMany sends publishes in one write, releases none, and returns the last answer.
func publishMany(v mqttwire.Version, qos byte, n int) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) (last string) {
		c := connectFresh(t, s, v, nil)
		var all []packet
		for range n {
			all = append(all, c.publication("limits/a", "m", qos, false))
		}
		c.send(all...)
		for range n {
			last, _ = c.next()
		}
		return last
	}
}

func (c *mqttClient) ask(p packet) string {
	c.send(p)
	line, _ := c.next()
	return line
}

func publishByAlias(topic string, alias uint32) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c := connectFresh(t, s, mqttwire.V5, nil)
		p := c.publication(topic, "m", 1, false)
		p.Properties = p.Properties.AddInt(mqttwire.TopicAlias, alias)
		return c.ask(p)
	}
}

// filled gives a publish the payload with which its packet has a size.
func filled(p *mqttwire.Publish, size int) *mqttwire.Publish {
	for p.Size(mqttwire.V5) < size {
		p.Payload = append(p.Payload, 'x')
	}
	return p
}

func publishPacket(size int) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c := connectFresh(t, s, mqttwire.V5, nil)
		return c.ask(filled(c.publication("limits/a", "", 1, false), size))
	}
}

// receivePacket has a client that takes packets of 200 bytes publish to its own subscription.
func receivePacket(size int) func(*testing.T, servers) string {
	return func(t *testing.T, s servers) string {
		c := connectFresh(t, s, mqttwire.V5, mqttwire.Properties(nil).AddInt(mqttwire.MaximumPacketSize, 200))
		defer c.Close()
		c.awaitMessages(c.encode(c.subscription("limits/own", 0), filled(c.publication("limits/own", "", 0, false), size)), "limits")
		return fmt.Sprint(len(c.seen["messages"]), " messages")
	}
}
