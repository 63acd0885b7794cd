package shop

import (
	"errors"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

// connectMQTT connects to a persistent session, and reconnects to any node after a failure.
func connectMQTT(nodes Nodes, id string, receive mqtt.MessageHandler) (mqtt.Client, error) {
	o := mqtt.NewClientOptions().SetClientID(id).SetCleanSession(false).SetDefaultPublishHandler(receive).
		SetMaxReconnectInterval(100 * time.Millisecond).SetPingTimeout(patience)
	for _, address := range nodes {
		o.AddBroker("tcp://" + address)
	}
	c := mqtt.NewClient(o)
	return c, outcome(c.Connect(), patience)
}

func outcome(t mqtt.Token, limit time.Duration) error {
	if !t.WaitTimeout(limit) {
		return errors.New("the broker has not answered")
	}
	return t.Error()
}

type mqttSender struct {
	mqtt.Client
	suffix string
}

// Devices publishes with QoS 1 to the topics CUSTOMER/suffix.
func Devices(nodes Nodes, suffix string) (Sender, error) {
	c, err := connectMQTT(nodes, "devices", nil)
	return mqttSender{c, suffix}, err
}

func (s mqttSender) send(round []message) error {
	var tokens []mqtt.Token
	for _, m := range round {
		tokens = append(tokens, s.Publish(m.Customer+"/"+s.suffix, 1, false, m.body()))
	}
	for _, t := range tokens {
		if err := outcome(t, patience); err != nil {
			return err
		}
	}
	return nil
}

func (s mqttSender) close() { s.Disconnect(0) }

// StartSubscriber subscribes to a filter with QoS 1, until stop is called.
func StartSubscriber(nodes Nodes, filter string, t *Tally) (stop func(), err error) {
	c, err := connectMQTT(nodes, "subscriber of "+filter, func(_ mqtt.Client, m mqtt.Message) {
		t.note(&t.counts.ByMQTT, nil, m.Payload())
	})
	if err == nil {
		err = outcome(c.Subscribe(filter, 1, nil), patience)
	}
	return func() { c.Disconnect(0) }, err
}
