package history

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/eclipse/paho.golang/paho/session/state"

	"github.com/polylog-broker/polylog/e2e/sim"
)

// sessionSeconds is longer than any history.
const sessionSeconds = 30 * 24 * 3600

// keepSession gives a client a session that outlives its connections.
func keepSession(c *client) { c.session = state.NewInMemory() }

// abandonPublishes keeps the QoS 2 publishers from resending their unconfirmed messages. A restore
// drops the broker's packet ids, so it could store those twice (docs/operate/recovery.md). The
// publishers then reuse the ids, which must lose no new message. The caller has stopped all
// clients.
func (w *world) abandonPublishes() {
	for _, c := range w.clients {
		if c.reader == nil && c.session != nil {
			keepSession(c)
		}
	}
}

// withMQTT runs f with a connected client, and waits until that has ended.
func (v *visit) withMQTT(received func(paho.PublishReceived) (bool, error), f func(*paho.Client, *paho.Connack) error) error {
	socket, err := v.dial(v.node.MQTT)
	if err != nil {
		return err
	}
	config := paho.ClientConfig{Conn: packets.NewThreadSafeConn(socket), PacketTimeout: 20 * time.Second}
	connect := paho.Connect{
		ClientID: v.name, KeepAlive: 8, CleanStart: v.session == nil,
		UsernameFlag: true, Username: v.user, PasswordFlag: true, Password: []byte(v.user),
	}
	if v.session != nil {
		config.Session = v.session
		connect.Properties = &paho.ConnectProperties{SessionExpiryInterval: new(uint32(sessionSeconds))}
	}
	if received != nil {
		config.OnPublishReceived = append(config.OnPublishReceived, received)
	}
	c := paho.NewClient(config)
	answer, err := c.Connect(v.ctx, &connect)
	if err != nil {
		return err
	}
	err = f(c, answer)
	socket.Close()
	<-c.Done()
	return err
}

// publishMQTT uses QoS 2 if the client has a session, which repeats what is not acknowledged.
func publishMQTT(v *visit) error {
	qos := byte(1)
	if v.session != nil {
		qos = 2
	}
	name := v.flow.name + "/" + v.name
	if v.kind.isBound {
		name = boundLevel + "/" + name
	}
	return v.withMQTT(nil, func(c *paho.Client, _ *paho.Connack) error {
		for v.goesOn() {
			m := v.compose()
			amount := "4000"
			if v.kind.isBound && v.flow.has("selector") && v.rand.IntN(3) == 0 {
				amount = "7"
				v.note("unselected", "%s: %d is too small for the selector", v.name, m.number)
				v.hide(&objection{"forged", "the selector leaves it out"}, m)
			}
			properties := &paho.PublishProperties{User: paho.UserProperties{{Key: "amount", Value: amount}}}
			answer, err := c.Publish(v.ctx, &paho.Publish{Topic: name, QoS: qos, Payload: m.body(), Properties: properties})
			switch {
			case answer == nil:
				return err
			case err == nil && answer.ReasonCode < packets.PubackUnspecifiedError:
				v.confirm(m)
			}
		}
		return nil
	})
}

func (v *visit) addSubscription(c *paho.Client) error {
	filter := v.flow.name + "/#"
	if v.kind.company > 0 {
		filter = "$share/" + v.kindName + "/" + filter
	}
	qos := byte(1)
	if v.kind.isExact {
		qos = 2
	}
	_, err := c.Subscribe(v.ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: qos}}})
	return err
}

func startSession(c *client) {
	keepSession(c)
	c.reader.subscribes = true
	c.insist(c.name+" subscribes", func(ctx context.Context) error {
		v := c.newVisit(ctx)
		return v.withMQTT(nil, func(c *paho.Client, _ *paho.Connack) error { return v.addSubscription(c) })
	})
}

func subscribe(v *visit) error {
	received := func(r paho.PublishReceived) (bool, error) {
		v.hear(r.Packet.Payload, r.Packet.QoS)
		return true, nil
	}
	return v.withMQTT(received, func(c *paho.Client, answer *paho.Connack) error {
		if v.session == nil {
			if err := v.addSubscription(c); err != nil {
				return err
			}
		} else if !answer.SessionPresent && v.restoresSeen == v.restores.Load() {
			v.wrong("lost", "the session of %s is gone", v.name)
		}
		if answer.SessionPresent {
			v.restoresSeen = v.restores.Load()
		}
		<-c.Done()
		return errors.New("the connection has ended")
	})
}

// Lossy connections leave stored messages unacknowledged when the backup is taken.
func TestQoS2PublishersReusePacketIDsAfterARestore(t *testing.T) {
	t.Parallel()
	sim.Needed(t)
	writers := strings.Repeat("write a mqtt-qos2; ", 8)
	expectCounted(t, 1, "for 8s; lossy; queue a; read a amqp; "+writers+"2s+0s restore; 5s+0s restore", "confirmed")
}
