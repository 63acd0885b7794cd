package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/paho"
)

// In the scene "name", the users of one name come in any order: producers of Kafka and MQTT, and
// subscribers of all kinds. A sender of AMQP 1.0 writes to the plain name in between. Whoever has
// come first, each accepted message must reach each subscriber that was there before it.

// nameUser is one such user. visit makes it a user of the name, and may be repeated. It then takes
// the messages that the user is owed.
type nameUser struct {
	visit      func(v *visit, name string, owed owed) error
	subscribes bool
	queue      func(*client) string // nil if it has none
}

var nameUsers = map[string]nameUser{
	"kafka":   {visit: func(v *visit, name string, _ owed) error { return produceForeign(v, name) }},
	"mqtt":    {visit: publishForeign},
	"session": {visit: listenAsSession, subscribes: true},
	"binding": {visit: listenByBinding, subscribes: true, queue: boundQueueOf},
	"jms":     {visit: source{"topic", true}.listen, subscribes: true, queue: subscriptionOf},
	"unsaid":  {visit: source{"", true}.listen, subscribes: true, queue: subscriptionOf},
}

// owed has the bodies that a subscriber has yet to get.
type owed map[string]bool

func shareName(s scene, hold time.Duration) {
	s.name += []string{"", ".tea"}[rand.IntN(2)]
	order := some(s.newRand(s.name), nameUsers)[:3+rand.IntN(4)]
	// A receiver that says nothing is a subscriber only if JMS subscribes to the name already.
	if at := slices.Index(order, "unsaid"); at >= 0 && !slices.Contains(order[:at], "jms") {
		order = slices.Delete(order, at, at+1)
	}
	sender, clients, accounts := s.newSender(), map[string]*client{}, map[string]owed{}
	defer func() { sender.hangUp() }()
	if rand.IntN(2) == 0 {
		sender.send(foreign)
	}
	for _, who := range order {
		user, c := nameUsers[who], s.newClient()
		keepSession(c)
		time.Sleep(rand.N(hold/time.Duration(len(order)) + 1))
		s.retry("stuck", who+" comes", c, func(v *visit) error { return user.visit(v, s.name, nil) })
		if user.subscribes {
			clients[who], accounts[who] = c, owed{}
		}
		body := "the message after " + who
		sender.send(body)
		for _, account := range accounts {
			account[body] = true
		}
	}
	for _, who := range names(accounts) {
		user, account := nameUsers[who], accounts[who]
		s.tally[checkNamed].judged.Add(int64(len(account)))
		s.retry("lost", who+" has all its messages", clients[who], func(v *visit) error {
			if err := user.visit(v, s.name, account); len(account) > 0 {
				return fmt.Errorf("%q are missing after %v: %w", names(account), order, err)
			}
			return nil
		})
		if user.queue != nil {
			s.remove(user.queue(clients[who]))
		}
	}
}

func (s source) listen(v *visit, name string, account owed) error {
	link, err := s.attach(v, name)
	for err == nil && len(account) > 0 {
		in, err := receiveOne(v.ctx, link)
		if err != nil {
			return err
		}
		delete(account, string(in.GetData()))
		if err := link.AcceptMessage(v.ctx, in); err != nil {
			return err
		}
	}
	return err
}

func boundQueueOf(c *client) string { return "bound-" + c.name }

func listenByBinding(v *visit, name string, account owed) error {
	ch, err := v.channel()
	if err != nil {
		return err
	}
	queue := boundQueueOf(v.client)
	if _, err = ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
		return err
	}
	if err = ch.QueueBind(queue, name, "amq.topic", false, nil); err != nil || len(account) == 0 {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for d := range deliveries { // it acknowledges nothing, because its queue is deleted in the end
		if delete(account, string(d.Body)); len(account) == 0 {
			break
		}
	}
	return v.ctx.Err()
}

func mqttName(name string) string { return strings.ReplaceAll(name, ".", "/") }

func publishForeign(v *visit, name string, _ owed) error {
	return v.withMQTT(nil, func(c *paho.Client, _ *paho.Connack) error {
		_, err := c.Publish(v.ctx, &paho.Publish{Topic: mqttName(name), QoS: 1, Payload: []byte(foreign)})
		return err
	})
}

func listenAsSession(v *visit, name string, account owed) error {
	lacking, done := context.WithCancel(v.ctx)
	defer done()
	if len(account) == 0 {
		done()
	}
	received := func(r paho.PublishReceived) (bool, error) {
		if delete(account, string(r.Packet.Payload)); len(account) == 0 {
			done()
		}
		return true, nil
	}
	return v.withMQTT(received, func(c *paho.Client, _ *paho.Connack) error {
		filter := mqttName(name) + pick(v.rand, "", "/#")
		if _, err := c.Subscribe(v.ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}}); err != nil {
			return err
		}
		select {
		case <-lacking.Done():
		case <-c.Done():
		}
		return v.ctx.Err()
	})
}
