package history

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
)

// In the scene "glance", a tool wants the retained values of some devices and no updates. It
// subscribes and unsubscribes in one write, and must get every value.

func glanceAtRetained(s scene, _ time.Duration) {
	devices, qos := 1+rand.IntN(30), byte(rand.IntN(2))
	s.retry("stuck", "the values are retained", s.newClient(), func(v *visit) error {
		return v.withMQTT(nil, func(c *paho.Client, _ *paho.Connack) (err error) {
			for i := 0; err == nil && i < devices; i++ {
				_, err = c.Publish(v.ctx, &paho.Publish{Topic: fmt.Sprint(s.name, "/", i), QoS: 1, Retain: true, Payload: []byte(foreign)})
			}
			return err
		})
	})
	s.tryOnce("lost", checkRetained, fmt.Sprintf("a glance at %d values with QoS %d", devices, qos), func(v *visit) error {
		got, err := glance(v, s.name+"/#", qos, devices)
		if err != nil {
			return fmt.Errorf("%d have come: %w", got, err)
		}
		return nil
	})
}

// glance returns the number of topics of which a retained value has come.
func glance(v *visit, filter string, qos byte, want int) (int, error) {
	socket, err := v.dial(v.node.MQTT)
	if err != nil {
		return 0, err
	}
	var all bytes.Buffer
	for _, p := range []packets.Packet{
		&packets.Connect{
			ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: v.name, CleanStart: true, Properties: &packets.Properties{},
			UsernameFlag: true, Username: v.user, PasswordFlag: true, Password: []byte(v.user),
		},
		&packets.Subscribe{PacketID: 1, Properties: &packets.Properties{}, Subscriptions: []packets.SubOptions{{Topic: filter, QoS: qos}}},
		&packets.Unsubscribe{PacketID: 2, Properties: &packets.Properties{}, Topics: []string{filter}},
	} {
		_, _ = p.WriteTo(&all) // a buffer takes everything
	}
	_, err = all.WriteTo(socket)
	err = errors.Join(err, socket.SetReadDeadline(time.Now().Add(promptLimit)))
	topics := map[string]bool{}
	for err == nil && len(topics) < want {
		var in *packets.ControlPacket
		if in, err = packets.ReadPacket(socket); err != nil || in.Type != packets.PUBLISH {
			continue
		}
		value := in.Content.(*packets.Publish)
		if topics[value.Topic] = true; value.QoS > 0 {
			_, err = (&packets.Puback{PacketID: value.PacketID, Properties: &packets.Properties{}}).WriteTo(socket)
		}
	}
	return len(topics), err
}
