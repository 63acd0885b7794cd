package client

import (
	"net"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// MosquittoPasswords is a file that mosquitto_passwd made. Each password is "sesame".
const MosquittoPasswords = `pump:$7$101$qkLK39UfuY4MHSi+$i2sJBgBJFvpbTSpkoqzKPf2h0uzDY/u9qrhjdMy2YjjZ6mSoahFM6RDJQDmAK/t6XhovZA7yPKCGozozA2S3KA==
panel:$6$uaXvGd9IFns9/M9s$G05uGPA058J4Dkz2NkwVLguJ6r/lMZAlLeK75JEHGfXOg5oj6U0SRXEcR3Uw9cdWa+drRd2WdFkqDTk5caRb5w==
`

// Paho is a client of MQTT 5.
type Paho struct {
	*paho.Client
	t        *testing.T
	Messages chan *paho.Publish
	Ended    chan *paho.Disconnect // gets the broker's DISCONNECT
}

// DialPaho connects with a clean session, and subscribes to the filter with QoS 2.
func DialPaho(t *testing.T, b *harness.Broker, filter string) *Paho {
	t.Helper()
	c := ConnectPaho(t, b, &paho.Connect{CleanStart: true})
	_, err := c.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 2}}})
	Must(t, err)
	return c
}

// ConnectPaho connects for as long as the test lasts.
func ConnectPaho(t *testing.T, b *harness.Broker, request *paho.Connect) *Paho {
	t.Helper()
	conn, err := net.Dial("tcp", b.MQTT)
	Must(t, err)
	t.Cleanup(func() { conn.Close() })
	c := &Paho{t: t, Messages: make(chan *paho.Publish, 100), Ended: make(chan *paho.Disconnect, 1)}
	c.Client = paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(conn), PacketTimeout: time.Minute,
		OnServerDisconnect: func(d *paho.Disconnect) { c.Ended <- d },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
			c.Messages <- r.Packet
			return true, nil
		}},
	})
	_, err = c.Connect(t.Context(), request)
	Must(t, err)
	return c
}

// Send publishes a message, which the broker must accept.
func (c *Paho) Send(p *paho.Publish) {
	c.t.Helper()
	_, err := c.Publish(c.t.Context(), p)
	Must(c.t, err)
}

// Expect compares the next message: topic, payload, QoS, content type, response topic, correlation
// data, user properties, and whether it expires.
func (c *Paho) Expect(want string) {
	c.t.Helper()
	m := Arrival(c.t, c.Messages)
	p := m.Properties
	ExpectFields(c.t, want, m.Topic, string(m.Payload), m.QoS,
		p.ContentType, p.ResponseTopic, string(p.CorrelationData), p.User, p.MessageExpiry != nil)
}
