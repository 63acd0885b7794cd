package ledger

import (
	"errors"
	"net"
	"sync"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
)

// withMQTT runs f with a connected client. A client with a receiver has the topic's permanent
// session.
func (s *subject) withMQTT(receive func(body []byte), f func(*paho.Client) error) error {
	conn, err := net.Dial("tcp", s.broker.MQTT)
	if err != nil {
		return err
	}
	defer conn.Close()
	config, connect := paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), PacketTimeout: patience}, paho.Connect{CleanStart: true}
	if receive != nil {
		connect = paho.Connect{ClientID: s.name, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}}
		config.OnPublishReceived = append(config.OnPublishReceived, func(r paho.PublishReceived) (bool, error) {
			receive(r.Packet.Payload)
			return true, nil
		})
	}
	c := paho.NewClient(config)
	if _, err := c.Connect(s.ctx, &connect); err != nil {
		return err
	}
	err = f(c)
	_ = c.Disconnect(&paho.Disconnect{}) // what is not acknowledged comes again
	return err
}

func (s *subject) publishMQTT(st step) error {
	ms := s.number(st.n)
	s.say("MQTT publishes %v to %s/device with QoS 1", ms, s.name)
	s.confirm(ms)
	return s.withMQTT(nil, func(c *paho.Client) error {
		for _, m := range ms {
			if _, err := c.Publish(s.ctx, &paho.Publish{Topic: s.name + "/device", QoS: 1, Payload: s.body(m)}); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *subject) subscribe() error {
	s.say("a lasting MQTT session subscribes to %s/# with QoS 1, and disconnects", s.name)
	return s.withMQTT(func([]byte) {}, func(c *paho.Client) error {
		_, err := c.Subscribe(s.ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: s.name + "/#", QoS: 1}}})
		return err
	})
}

func (s *subject) readSession() error {
	if s.unread[mqttSession] == nil {
		return nil
	}
	s.say("the MQTT session connects and reads all")
	var mu sync.Mutex
	var wrong error
	receive := func(body []byte) {
		mu.Lock()
		defer mu.Unlock()
		wrong = errors.Join(wrong, s.read(mqttSession, body))
	}
	err := s.withMQTT(receive, func(*paho.Client) error {
		return s.await(func() error {
			mu.Lock()
			defer mu.Unlock()
			return s.checkRead(mqttSession)
		})
	})
	mu.Lock()
	defer mu.Unlock()
	return errors.Join(wrong, err)
}
