package main

import (
	"fmt"

	"github.com/eclipse/paho.golang/paho"
)

var checks = []struct {
	name string
	run  func(*scene)
}{
	{"messages come in order, with the lower of both QoS", order},
	{"a request keeps its properties, and is answered", request},
	{"a retained message comes with its flag and the subscription identifier, until it is cleared", retained},
	{"a session gets what it missed, is taken over, and is discarded by a clean start", session},
	{"a will is published after a drop", will},
	{"a topic alias stands for its topic", alias},
	{"the members of a shared subscription get each message once", shared},
}

func order(s *scene) {
	c := s.clean()
	readers := []*client{s.clean().subscribe(s.root+"#", 0), s.clean().subscribe(s.root+"+", 1), s.clean().subscribe(s.root+"t", 2)}
	for qos := range byte(3) {
		for i := range 20 {
			c.publish(s.root+"t", qos, i)
		}
		for granted, r := range readers {
			for i := range 20 {
				equal("the QoS", r.expect(i).QoS, min(qos, byte(granted)))
			}
		}
	}
}

func request(s *scene) {
	server, c := s.clean().subscribe(s.root+"ask", 1), s.clean().subscribe(s.root+"answer", 1)
	sent := &paho.PublishProperties{
		ResponseTopic: s.root + "answer", CorrelationData: []byte{0, 0xff}, ContentType: "text/plain",
		PayloadFormat: new(byte(1)), MessageExpiry: new(uint32(3600)),
		User: paho.UserProperties{{Key: "b", Value: "1"}, {Key: "a", Value: "2"}, {Key: "b", Value: "3"}},
	}
	must(c.Publish(s.ctx, &paho.Publish{Topic: s.root + "ask", QoS: 1, Payload: []byte("ping"), Properties: sent}))
	got := server.expect("ping").Properties
	equal("the correlation data", got.CorrelationData, sent.CorrelationData)
	equal("the content type", got.ContentType, sent.ContentType)
	equal("the user properties", got.User, sent.User)
	equal("the payload format", *got.PayloadFormat, 1)
	equal("whether the expiry is the time left", *got.MessageExpiry > 3500 && *got.MessageExpiry <= 3600, true)
	server.publish(got.ResponseTopic, 1, "pong")
	c.expect("pong")
}

func retained(s *scene) {
	c, topic := s.clean(), s.root+"t"
	must(c.Publish(s.ctx, &paho.Publish{Topic: topic, QoS: 1, Retain: true, Payload: []byte("kept")}))
	must(c.Subscribe(s.ctx, &paho.Subscribe{
		Subscriptions: []paho.SubscribeOptions{{Topic: topic, QoS: 1}},
		Properties:    &paho.SubscribeProperties{SubscriptionIdentifier: new(7)},
	}))
	m := c.expect("kept")
	equal("the retain flag", m.Retain, true)
	equal("the subscription identifier", *m.Properties.SubscriptionIdentifier, 7)
	must(c.Publish(s.ctx, &paho.Publish{Topic: topic, QoS: 1, Retain: true}))
	late := s.clean().subscribe(topic, 1)
	c.publish(topic, 1, "live")
	late.expect("live")
}

func session(s *scene) {
	lasting := paho.Connect{ClientID: s.root, Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(300))}}
	first, other := s.connect(lasting).subscribe(s.root+"t", 2), s.clean()
	equal("the error of DISCONNECT", first.Disconnect(&paho.Disconnect{}), nil)
	for i := range 5 {
		other.publish(s.root+"t", 2, i)
	}
	second := s.connect(lasting)
	equal("session present", second.connack.SessionPresent, true)
	for i := range 5 {
		second.expect(i)
	}
	third := s.connect(paho.Connect{ClientID: s.root, CleanStart: true})
	equal("session present after a clean start", third.connack.SessionPresent, false)
	second.awaitEnd()
}

func will(s *scene) {
	reader := s.clean().subscribe(s.root+"t", 1)
	s.connect(paho.Connect{
		CleanStart: true, WillMessage: &paho.WillMessage{Topic: s.root + "t", QoS: 1, Payload: []byte("gone")},
		WillProperties: &paho.WillProperties{User: paho.UserProperties{{Key: "a", Value: "1"}}},
	}).conn.Close()
	equal("the user property", reader.expect("gone").Properties.User.Get("a"), "1")
}

func alias(s *scene) {
	c := s.clean().subscribe(s.root+"t", 1)
	for i, topic := range []string{s.root + "t", ""} {
		must(c.Publish(s.ctx, &paho.Publish{
			Topic: topic, QoS: 1, Payload: fmt.Append(nil, i), Properties: &paho.PublishProperties{TopicAlias: new(uint16(1))},
		}))
		equal("the topic", c.expect(i).Topic, s.root+"t")
	}
}

func shared(s *scene) {
	filter := "$share/g/" + s.root + "t"
	c, a, b := s.clean(), s.clean().subscribe(filter, 1), s.clean().subscribe(filter, 1)
	for i := range 20 {
		c.publish(s.root+"t", 1, i)
		var m *paho.Publish
		select {
		case m = <-a.messages:
		case m = <-b.messages:
		case <-s.ctx.Done():
			panic(fmt.Sprint("no member gets message ", i))
		}
		equal("the payload", string(m.Payload), i)
	}
}
