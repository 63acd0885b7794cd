package main

import (
	"errors"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

func byMQTT(host, topic string) protocol {
	options := func(id string) *mqtt.ClientOptions {
		o := mqtt.NewClientOptions().AddBroker("tcp://" + host + ":1883").SetClientID(id).SetProtocolVersion(4)
		o.SetUsername(user).SetPassword(password).SetAutoReconnect(false).SetConnectTimeout(confirmTimeout)
		o.Dialer.Timeout = dialTimeout
		return o
	}
	var publisher mqtt.Client
	publish := func(body []byte) (err error) {
		if publisher == nil {
			publisher = mqtt.NewClient(options("publisher"))
			err = outcome(publisher.Connect())
		}
		if err == nil {
			err = outcome(publisher.Publish(topic+"/numbers", 1, false, body))
		}
		if err != nil {
			go publisher.Disconnect(0)
			publisher = nil
		}
		return err
	}
	subscriber := func() *mqtt.ClientOptions { return options("subscriber").SetCleanSession(false) }
	// The session subscribes only once, so a subscription that the broker forgets shows as a loss.
	persist("subscribing", func() error {
		c := mqtt.NewClient(subscriber())
		if err := outcome(c.Connect()); err != nil {
			return err
		}
		defer c.Disconnect(1000)
		return outcome(c.Subscribe(topic+"/#", 1, nil))
	})
	consume := func(received func([]byte)) error {
		lost := make(chan error, 1)
		c := mqtt.NewClient(subscriber().
			SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) { received(m.Payload()) }).
			SetConnectionLostHandler(func(_ mqtt.Client, err error) { lost <- errors.Join(mqtt.ErrNotConnected, err) }))
		if err := outcome(c.Connect()); err != nil {
			return err
		}
		return <-lost
	}
	return protocol{publish, consume}
}

func outcome(t mqtt.Token) error {
	if !t.WaitTimeout(confirmTimeout) {
		return errors.New("the broker does not answer")
	}
	return t.Error()
}
