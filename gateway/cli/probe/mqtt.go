package probe

import (
	"context"
	"errors"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
)

type mqttClient struct {
	*paho.Client
	topic  string
	bodies chan string
}

func (b *Broker) connectMQTT(ctx context.Context, queue string) (client, error) {
	socket, err := b.dial(ctx, b.MQTT)
	if err != nil {
		return nil, err
	}
	c := &mqttClient{topic: queue, bodies: make(chan string, 16)}
	c.Client = paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(socket)})
	c.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
		select {
		case c.bodies <- string(r.Packet.Payload):
		default: // only duplicates can fill the channel
		}
		return true, nil
	})
	ack, err := c.Connect(ctx, &paho.Connect{
		ClientID: queue, CleanStart: true, Username: b.loginName(), UsernameFlag: true, Password: []byte(b.Password), PasswordFlag: true,
	})
	if err == nil {
		_, err = c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: queue + "/#", QoS: 1}}})
	} else if ack != nil {
		err = errors.New((&packets.Connack{ReasonCode: ack.ReasonCode}).Reason())
	}
	if err != nil {
		socket.Close()
		return nil, err
	}
	return c, nil
}

func (c *mqttClient) send(ctx context.Context, body string) error {
	_, err := c.Publish(ctx, &paho.Publish{Topic: c.topic, QoS: 1, Payload: []byte(body)})
	return err
}

func (c *mqttClient) receive(ctx context.Context) ([]string, error) {
	select {
	case body := <-c.bodies:
		return []string{body}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *mqttClient) close() error {
	c.Disconnect(&paho.Disconnect{}) // the session ends in any case
	return nil
}
