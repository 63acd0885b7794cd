package main

import (
	"fmt"

	"github.com/eclipse/paho.golang/paho"
)

func (t *trial) subscribe(c *paho.Client, filter string) {
	_, err := c.Subscribe(t.ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	t.must(err)
}

func (t *trial) publishMQTT(c *paho.Client, topic string, qos byte) {
	_, err := c.Publish(t.ctx, &paho.Publish{Topic: topic, QoS: qos, Payload: small.Body[:50]})
	t.must(err)
}

// session connects a client whose session outlives the connection.
func (t *trial) session(i int) (*paho.Client, <-chan int) {
	return t.mqttAs(&paho.Connect{ClientID: name(i), Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}})
}

// createFleet lets N devices publish under their identifiers.
func (t *trial) createFleet() {
	clients := listOf(32, func(int) *paho.Client { c, _ := t.mqtt(); return c })
	t.spread(t.n, len(clients), func(w, i int) { t.publishMQTT(clients[w], name(i)+"/telemetry", 1) })
}

func fleet(t *trial) {
	t.createFleet()
	own, ownSizes := t.session(0)
	member, memberSizes := t.session(1)
	t.subscribe(own, "+/telemetry")
	t.subscribe(member, "$share/g/+/telemetry")
	device, _ := t.mqtt()
	for i := range 501 {
		t.publishMQTT(device, name(i%t.n)+"/telemetry", 1)
		receive(t, ownSizes)
		receive(t, memberSizes)
		if i == 0 { // the group has looked at every topic by now
			t.begin()
		}
	}
}

func fleetSubscribe(t *trial) {
	t.createFleet()
	for i := range 201 {
		c, _ := t.mqtt()
		t.subscribe(c, fmt.Sprint("+/cmd/", i))
		if i == 0 {
			t.begin()
		}
	}
}

func fleetSession(t *trial) {
	t.createFleet()
	device, _ := t.mqtt()
	t.subscribe(device, "+/first") // the node's first wildcard is not measured
	t.begin()
	for i := range 10 {
		c, _ := t.session(i)
		t.subscribe(c, fmt.Sprint("+/cmd/", i))
		t.must(c.Disconnect(&paho.Disconnect{}))
		_, sizes := t.session(i)
		t.publishMQTT(device, fmt.Sprint(name(i), "/cmd/", i), 1)
		receive(t, sizes)
	}
}

func fleetReturn(t *trial) {
	const sessions = 100
	for i := range sessions {
		c, _ := t.session(i)
		t.subscribe(c, fmt.Sprint("site/+/cmd/", i))
		t.must(c.Disconnect(&paho.Disconnect{}))
	}
	others, _ := t.mqtt()
	for i := range t.n {
		t.publishMQTT(others, fmt.Sprintf("site/%d/temp", i%1000), 0)
	}
	t.publishMQTT(others, "site/last/temp", 1)
	t.begin()
	for i := range sessions {
		_, sizes := t.session(i)
		t.publishMQTT(others, fmt.Sprint("site/all/cmd/", i), 1)
		receive(t, sizes)
	}
}
