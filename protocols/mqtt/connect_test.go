package mqtt

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xdg-go/scram"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
	"github.com/polylog-broker/polylog/viewlayer/session"
)

func TestConnectIsRefusedWithTheCodeOfItsVersion(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.knock("", v311, persistent).expect("CONNACK 85", closed)
		b.knock("", v31).expect("CONNACK 85", closed)
		b.knock(strings.Repeat("x", session.ClientIDMax+1)).expect("CONNACK 85", closed)
		b.knock("a", user("ann", "guess")).expect("CONNACK 86", closed)
		b.knock("a", v311, user("bob", "secret")).expect("CONNACK 86", closed)
		b.knock("a", user("third:ann", "secret")).expect("CONNACK 87", closed)
		b.knock("a", will("$SYS/x", 0)).expect("CONNACK 87", closed)
		b.knock("a", with(wire.ReceiveMaximum, 0)).expect("CONNACK 82", closed)
		b.knock("a", with(wire.MaximumPacketSize, 8)).expect("CONNACK 95", closed)

		first := func(p packet) *client { return b.dial(net.IPv6loopback, wire.V311).send(p) }
		first(raw("\x10\x0d\x00\x04MQTT\x02\x02\x00\x00\x00\x01a")).expect("CONNACK 84", closed)
		first(raw("\x10\x0d\x00\x04MQTT\x04\x03\x00\x00\x00\x01a")).expect(closed) // the reserved flag
		first(raw("\x10\xff\xff\x7f")).expect(closed)                              // 2 MiB before the login
		first(ping).expect(closed)
		equal(t, "refusals", b.server.Stats().Refused, 13)
		b.expectNoKeys()
	})
}

func TestAnonymousClientsAreAdmittedAsConfigured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for setting, want := range map[Anonymous][]string{
			"none": {"CONNACK 87", "CONNACK 87"}, AnonymousLocal: {"CONNACK", "CONNACK 87"}, AnonymousAll: {"CONNACK", "CONNACK"},
		} {
			b := newBroker(t, func(s *setup) { s.options.Anonymous = setting })
			for i, from := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv4(192, 0, 2, 1)} {
				equal(t, fmt.Sprint(setting, from), b.dial(from, wire.V5).send(&wire.Connect{}).await().line, want[i])
			}
		}
	})
}

func TestVhostsShareNothing(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		here, there := b.connect("a").subscribe("#", 0), b.connect("a", user("other:ann", "secret")).subscribe("#", 0)
		there.send(retained(msg("t=1", 0))).expect("t=1")
		here.subscribe("t", 0).expect()
	})
}

func TestUserNameMayHaveColons(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.publish(retained(msg("t=default vhost", 0)))
		b.connect("a", user("02:00:01", "secret")).subscribe("t", 0).expect("t=default vhost retain")
		b.connect("b", user("/:02:00:01", "secret")).subscribe("t", 0).expect("t=default vhost retain")
		b.connect("c", user("other:02:00:01", "secret")).subscribe("t", 0).expect()
		b.knock("d", user("02:00:01", "guess")).expect("CONNACK 86", closed)
	})
}

func TestAcknowledgementOfTheWrongKindEndsTheConnection(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for qos, kinds := range map[byte][]wire.Type{1: {wire.PUBREC, wire.PUBCOMP}, 2: {wire.PUBACK, wire.PUBCOMP}} {
			for _, kind := range kinds {
				c := b.connect("a", persistent, clean).subscribe("t", qos)
				b.publish(msg("t=x", 2))
				c.take()
				c.send(ack(kind, 1))
				equal(t, "the answer", c.await().line, "DISCONNECT 82")
				b.connect("a", persistent).expect(fmt.Sprintf("t=x q%d #1 dup", qos))
			}
		}
	})
}

func TestClientIdentifiers(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		b.connect("", v311)
		b.connect("longer than 23 bytes, with / and ü", v31)
		id, _ := b.connect("", persistent).connack.Properties.Bytes(wire.AssignedClientIdentifier)
		equal(t, "the assigned identifier has the session", b.connect(string(id), persistent).connack.SessionPresent, true)
	})
}

func TestResponseInformationIsAUsableTopicAndComesOnRequest(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		asks := with(wire.RequestResponseInformation, 1)
		reported := func(c *client) string {
			topic, _ := c.connack.Properties.Bytes(wire.ResponseInformation)
			return string(topic)
		}
		for id, level := range map[string]string{
			"pump-7": "pump-7", "a/+/# %\n": "a%2F%2B%2F%23%20%25%0A",
			strings.Repeat("#", session.ClientIDMax): strings.Repeat("%23", session.ClientIDMax),
		} {
			c := b.connect(id, asks)
			equal(t, "response information", reported(c), "mqtt-responses/"+level)
			c.subscribe(reported(c)+"/#", 0).send(msg(reported(c)+"/1=x", 0)).expect(reported(c) + "/1=x")
		}
		one, two := b.connect("", asks), b.connect("", asks)
		equal(t, "assigned identifiers differ", reported(one) != reported(two), true)
		equal(t, "not requested", reported(b.connect("a")), "")
		equal(t, "declined", reported(b.connect("b", with(wire.RequestResponseInformation, 0))), "")
		equal(t, "without room", reported(b.connect("c", asks, with(wire.MaximumPacketSize, 20))), "")
	})
}

func TestSilenceEndsAConnection(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		mute := b.dial(net.IPv6loopback, wire.V5).send(raw("\x10\x20half"))
		lively, dribbling, unlimited := b.connect("a", keepAlive(10)), b.connect("b", keepAlive(10)), b.connect("c")
		time.Sleep(15*time.Second - time.Millisecond)
		mute.expect(closed)
		lively.send(ping).expect("PINGRESP")
		dribbling.send(raw("\x30\x20half")).expect()
		time.Sleep(time.Millisecond)
		dribbling.expect("DISCONNECT 8D", closed)
		lively.expect()
		time.Sleep(time.Minute)
		lively.expect("DISCONNECT 8D", closed)
		unlimited.expect()
	})
}

func TestServerTellsAndEnforcesItsLimits(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c := b.connect("a", persistent)
		for id, want := range map[wire.PropertyID]uint32{
			wire.ServerKeepAlive: 4, wire.SessionExpiry: 5, wire.ReceiveMaximum: 1024,
			wire.MaximumPacketSize: 16 << 20, wire.TopicAliasMaximum: aliasesMax,
		} {
			got, _ := c.connack.Properties.Int(id)
			equal(t, id.String(), got, want)
		}
		b.connect("b", v311, persistent).drop()
		time.Sleep(12 * time.Second)
		c.expect("DISCONNECT 8D", closed)
		b.expectNoKeys()
	}, func(s *setup) {
		s.options.Limits = Limits{KeepAliveMax: 4 * time.Second, SessionExpiryMax: 5 * time.Second}
	})
}

func TestViolationEndsOnlyItsConnection(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		witness := b.connect("witness").subscribe("t", 0)
		alias := func(text string, n uint32) packet { return msg(text, 0, none.AddInt(wire.TopicAlias, n)...) }
		for _, c := range []struct {
			code   string
			packet packet
		}{
			{"82", &wire.Connect{}},
			{"81", raw("\x36\x06\x00\x01t\x00\x01\x00")}, // QoS 3
			{"81", msg("t\xff=x", 0)},
			{"81", raw("\x60\x02\x00\x01")}, // PUBREL without its flag
			{"81", raw("\x40\x01\x00")},
			{"81", raw("\x50\x01\x00")},
			{"81", raw("\x70\x01\x00")},
			{"81", raw("\xe0\x02\x00\x05")}, // DISCONNECT whose properties are cut off
			{"81", raw("\xf0\x02\x19\x05")}, // AUTH whose properties are cut off
			{"81", raw("\x00\x00")},
			{"82", &wire.Connack{}},
			{"81", raw("\x82\x04\x00\x01\x00\x00")},
			{"81", raw("\xa2\x04\x00\x01\x00\x00")},
			{"81", raw("\xc0\x01\x00")},
			{"81", subscription(0, "t", "")},
			{"81", &wire.Unsubscribe{PacketID: 1, Filters: [][]byte{{}}}},
			{"95", raw("\x30\xff\xff\xff\x7f")},
			{"95", msg("t=x", 0, bytes.Repeat(none.AddUser(nil, nil), propertiesMax/4)...)},
			{"94", alias("t=x", 0)},
			{"94", alias("t=x", aliasesMax+1)},
			{"82", alias("=x", 1)},
			{"87", msg("$SYS/broker/uptime=0", 0)},
			{"82", &wire.Auth{Code: wire.Reauthenticate, Properties: none.AddString(wire.AuthenticationMethod, "SCRAM-SHA-256")}},
			{"82", &wire.Disconnect{Properties: none.AddInt(wire.SessionExpiry, 1)}},
		} {
			b.connect("a").send(msg("t=before", 1), c.packet).expect("PUBACK #1", "DISCONNECT "+c.code, closed)
			witness.expect("t=before")
		}
		b.connect("a", v311).send(msg("t/#=x", 0)).expect(closed)
	})
}

func TestDrainTellsClientsAndSavesTheirProgress(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		c, old := b.connect("a", persistent).subscribe("t", 1), b.connect("b", v311)
		b.publish(series("t=%d", 1, 2)...)
		c.send(ack(wire.PUBACK, 1)).take()
		must(t, b.server.Drain(t.Context()))
		c.expect("DISCONNECT 8B", closed)
		old.expect(closed)
		b.stop()
		b.start()
		b.connect("a", persistent).expect("t=1 q1 #2 dup")
	})
}

func TestSCRAM(t *testing.T) {
	scene(t, func(t *testing.T, b *broker) {
		for method, hash := range map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512} {
			var talk *scram.ClientConversation
			answer := func(to wire.Properties) wire.Properties {
				data, _ := to.Bytes(wire.AuthenticationData)
				reply, err := talk.Step(string(data))
				must(t, err)
				return none.AddString(wire.AuthenticationMethod, method).AddString(wire.AuthenticationData, reply)
			}
			begin := func(user, password string) wire.Properties {
				client, err := hash.NewClient(user, password, "")
				must(t, err)
				talk = client.NewConversation()
				return answer(nil)
			}
			knock := func(first wire.Properties) *client {
				return b.knock("", func(p *wire.Connect) { p.Properties = first })
			}
			prove := func(c *client) *client {
				return c.send(&wire.Auth{Code: wire.ContinueAuthentication, Properties: answer(c.expect("AUTH 18")[0].properties)})
			}
			prove(knock(begin("ann", "guess"))).expect("CONNACK 86", closed)
			prove(knock(begin("bob", "secret"))).expect("CONNACK 86", closed)
			knock(begin("ann", "secret")).send(msg("t=x", 0)).expect("AUTH 18", "CONNACK 82", closed)
			knock(none.AddString(wire.AuthenticationMethod, method)).expect("CONNACK 86", closed)
			knock(none.AddString(wire.AuthenticationMethod, "GSSAPI")).expect("CONNACK 8C", closed)

			c := prove(knock(begin("ann", "secret")))
			answer(c.expect("CONNACK")[0].properties)
			equal(t, "the server has proved itself", talk.Valid(), true)
			prove(c.send(&wire.Auth{Code: wire.Reauthenticate, Properties: begin("ann", "secret")})).expect("AUTH")
			prove(c.send(&wire.Auth{Code: wire.Reauthenticate, Properties: begin("other:ann", "secret")})).expect("DISCONNECT 87", closed)
		}
	})
}
