package shop

import (
	"errors"
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// The shop makes the moves of docs/start/tutorial.md under load, and then takes each of them back.
// Without kills every service handles each message once, and each customer's in order. With kills,
// also in the middle of the operator's commands, no service misses a message.

func TestShopChangesProtocolsOnOneNode(t *testing.T) {
	t.Parallel()
	newStage(t, 1, false).play()
}

func TestShopChangesProtocolsOnThreeNodes(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	newStage(t, 3, false).play()
}

func TestShopLosesNothingWhenItsNodeIsKilled(t *testing.T) {
	seed.Soak(t)
	newStage(t, 1, true).play()
}

func TestShopLosesNothingWhenOneOfThreeNodesIsKilled(t *testing.T) {
	seed.Soak(t)
	sim.Test(t)
	newStage(t, 3, true).play()
}

func (s *stage) play() {
	s.declare()
	billing, mail := s.tally("billing"), s.tally("mail")
	s.t.Cleanup(StartWorker(s.amqp(0), "orders", billing))
	s.t.Cleanup(StartWorker(s.amqp(1), "orders", billing))
	s.t.Cleanup(StartWorker(s.amqp(2), "mail", mail))
	s.publishByAMQP()

	var waysBack []func()
	for _, step := range []func() (back func()){
		s.auditTheQueue, s.analyseEvents, func() func() { return s.moveBilling(billing) }, s.produceByKafka, s.connectDevices,
	} {
		waysBack = append(waysBack, step())
		s.goOn()
	}
	for i := len(waysBack) - 1; i >= 0; i-- {
		waysBack[i]()
		s.goOn()
	}
	for range s.moreMoves() {
		s.moveBilling(billing)()
	}
	s.stopOrders()
	s.expectAll(billing, &s.orders, 0)
	s.expectAll(mail, &s.orders, 0)
	s.judge()
	s.takeTheRuleBack()
}

// declare is what the AMQP application declares at its start. Only one worker is active, because
// competing workers would not keep the order.
func (s *stage) declare() {
	l := amqpLink{nodes: s.amqp(0)}
	defer l.close()
	ch, err := l.open()
	s.must(err)
	s.must(ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	for name, args := range map[string]amqp.Table{
		"orders": {"x-partitions": 3, "x-record-key-from": "header:customer", "x-single-active-consumer": true},
		"mail":   nil,
	} {
		_, err = ch.QueueDeclare(name, true, false, false, false, args)
		s.must(errors.Join(err, ch.QueueBind(name, "order.#", "shop", false, nil)))
	}
}

func (s *stage) publishByAMQP() { s.sendOrders(Publisher(s.amqp(2), "shop", "order.placed"), nil) }

// auditTheQueue lets a group read the queue that the workers drain. The group is away for a while.
func (s *stage) auditTheQueue() (back func()) {
	audit := s.tally("audit")
	s.polylog("topic set orders ack.policy=until-read")
	stop := s.member("audit", "orders", audit)
	s.await("the group to read", func() error { return atLeast(audit.Counts().ByKafka, 20*Customers) })
	from := s.orders.Rounds() + 1
	stop()
	s.goOn()
	stop = s.member("audit", "orders", audit)
	return func() {
		s.expectAll(audit, &s.orders, from)
		stop()
		s.deleteGroup("audit")
		s.polylog("topic set orders -reset ack.policy")
	}
}

// analyseEvents gives the exchange's messages a topic of their own, with the customer as the key.
func (s *stage) analyseEvents() (back func()) {
	analytics := s.tally("analytics")
	s.polylog("topic create events -partitions 4 record.key=json:customer", "exists already")
	s.polylog("topic bind events shop order.#")
	from := s.orders.Rounds() + 1
	stop := s.member("analytics", "events", analytics)
	return func() {
		s.expectAll(analytics, &s.orders, from)
		stop()
		s.polylog("topic unbind events shop order.#", "no binding")
		s.polylog("topic delete events", "no topic")
	}
}

// moveBilling hands the queue from its workers to a group. The group would skip messages if the
// move gave it no offsets.
func (s *stage) moveBilling(billing *Tally) (back func()) {
	s.awaitMore("the workers", func() int64 { return billing.Counts().ByAMQP })
	s.polylog("move orders -to-group billing")
	byWorkers := billing.Counts().ByAMQP
	s.goOn()
	stop := s.member("billing", "orders", billing, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	return func() {
		s.awaitMore("the group", func() int64 { return billing.Counts().ByKafka })
		stop()
		if n := billing.Counts().ByAMQP - byWorkers; n > 0 && !s.kills {
			s.t.Errorf("the workers got %d messages of the moved queue", n)
		}
		s.polylog("move orders -from-group billing", "is not moved")
	}
}

// produceByKafka makes the publisher a Kafka producer, whose records the exchange routes.
func (s *stage) produceByKafka() (back func()) {
	s.polylog("topic create checkout -partitions 2 route.exchange=shop route.key=header:routing-key", "exists already")
	s.sendOrders(Producer(s.kafka(), "checkout", "order.%s"))
	return func() {
		s.publishByAMQP()
		s.polylog("topic delete checkout", "no topic")
	}
}

// connectDevices collects the devices' readings in one topic, and sends them commands from another.
func (s *stage) connectDevices() (back func()) {
	var commands Flow
	dashboard, storage, devices := s.tally("dashboard"), s.tally("storage"), s.tally("devices")
	s.polylog("topic create telemetry -partitions 2", "exists already")
	s.polylog("topic create commands route.exchange=amq.topic route.key=header:routing-key", "exists already")
	stops := []func(){
		s.started(StartSubscriber(s.mqtt(0), "+/telemetry", dashboard)),
		s.started(StartSubscriber(s.mqtt(1), "+/cmd", devices)),
		s.member("storage", "telemetry", storage),
	}
	stopReadings := s.send(&s.readings)(Devices(s.mqtt(2), "telemetry"))
	stopCommands := s.send(&commands)(Producer(s.kafka(), "commands", "%s.cmd"))
	return func() {
		s.awaitMore("readings and commands", func() int64 { return Customers * min(s.readings.Rounds(), commands.Rounds()) })
		stopReadings()
		stopCommands()
		s.expectAll(dashboard, &s.readings, 0)
		s.expectAll(storage, &s.readings, 0)
		s.expectAll(devices, &commands, 0)
		for _, stop := range stops {
			stop()
		}
	}
}

// takeTheRuleBack comes last, because it needs a restart, after which clients repeat messages. The
// dashboard's session is offline meanwhile, and gets the readings from before and after the change.
func (s *stage) takeTheRuleBack() {
	from := s.readings.Rounds()
	s.send(&s.readings)(Devices(s.mqtt(0), "telemetry"))
	s.awaitMore("readings", func() int64 { return Customers * s.readings.Rounds() })
	s.configure("")
	for _, node := range s.nodes {
		s.must(node.Restart())
	}
	s.polylog("topic show c0") // a reading has made the topic of its first level
	s.started(StartSubscriber(s.mqtt(1), "+/telemetry", s.tallies["dashboard"]))
	s.expectAll(s.tallies["dashboard"], &s.readings, from)
}

func (s *stage) deleteGroup(name string) {
	c, err := kafkaClient(s.kafka())
	s.must(err)
	defer c.Close()
	s.await("the deletion of group "+name, func() error {
		_, err := kadm.NewClient(c).DeleteGroup(s.t.Context(), name)
		if errors.Is(err, kerr.GroupIDNotFound) {
			return nil
		}
		return err
	})
}

func atLeast(n, least int64) error {
	if n < least {
		return fmt.Errorf("%d of %d", n, least)
	}
	return nil
}
