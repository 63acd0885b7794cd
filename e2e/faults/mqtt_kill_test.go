package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// These tests hold that QoS 1 is never lost, that QoS 2 is never lost and never doubled, and that
// each topic stays in order, while brokers and clients are killed. A client dies after a random
// packet, which it has handled but not answered. It returns, on any node, with only the session
// state that the specification tells it to store.

func TestMQTTKeepsItsQoSWhenBrokerAndClientsAreKilled(t *testing.T) {
	t.Parallel()
	kills := 3
	if seed.Soaking() {
		kills = 50
	}
	killUnderMQTT(t, harness.Start(t, harness.Options{Alone: true}).All(), kills)
}

func TestMQTTKeepsItsQoSWhenNodesAndClientsAreKilled(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	kills := 1
	if seed.Soaking() {
		kills = 15
	}
	killUnderMQTT(t, harness.StartCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes, kills)
}

func killUnderMQTT(t *testing.T, nodes []*harness.Broker, kills int) {
	f := &mqttFleet{t: t, nodes: nodes, random: seed.Rand(t)}
	f.start()
	for range kills {
		f.awaitProgress()
		node := nodes[f.random.IntN(len(nodes))]
		must(t, node.Kill())
		if len(nodes) > 1 && seed.Soaking() && f.random.IntN(2) == 0 {
			f.awaitProgress() // The other nodes must serve the dead node's sessions.
		}
		must(t, node.Start())
	}
	f.awaitProgress()
	t.Logf("%d kills of a broker, %d of clients, %d messages of the first publisher",
		kills, f.deaths.Load(), f.publishers[0].sent.Load())
}

// mqttFleet has a publisher and a subscriber for each version and for QoS 1 and 2.
type mqttFleet struct {
	t           *testing.T
	nodes       []*harness.Broker
	random      *rand.Rand
	publishers  []*qosPublisher
	subscribers []*qosSubscriber
	running     sync.WaitGroup
	deaths      atomic.Int64
}

// qosClient is the stored state of a client. Its methods return or send the packets that follow.
type qosClient interface {
	// resume repeats unfinished work on a new connection.
	resume(*client.MQTTLink)
	// handle updates the state, and returns the function that sends the answer.
	handle(wire.Frame) (answer func(*client.MQTTLink), err error)
}

func (f *mqttFleet) start() {
	f.t.Cleanup(f.running.Wait)
	versions := []wire.Version{wire.V311, wire.V311, wire.V5, wire.V5}
	for i, v := range versions {
		s := &qosSubscriber{qos: byte(1 + i%2), next: make([]atomic.Int64, len(versions)), held: map[uint16]string{}}
		f.subscribers = append(f.subscribers, s)
		f.launch(fmt.Sprint("subscriber", i), v, s, func(l *client.MQTTLink) error { return l.Subscribe("+/data/#", s.qos) })
	}
	for i, v := range versions {
		p := &qosPublisher{index: i, qos: byte(1 + i%2)}
		f.publishers = append(f.publishers, p)
		f.launch(fmt.Sprint("publisher", i), v, p, func(*client.MQTTLink) error { return nil })
	}
}

// launch creates a session, and then lets its client live and die until the test ends.
func (f *mqttFleet) launch(id string, v wire.Version, c qosClient, prepare func(*client.MQTTLink) error) {
	first, err := client.DialMQTT(nil, f.nodes[0].MQTT, id, v)
	must(f.t, err)
	must(f.t, prepare(first))
	first.Reset()
	ctx, random := f.t.Context(), rand.New(rand.NewPCG(f.random.Uint64(), 0))
	f.running.Go(func() {
		for ctx.Err() == nil {
			var l *client.MQTTLink
			err := harness.Await(2*client.MQTTPatience, "a connection", func() (err error) {
				if ctx.Err() == nil {
					l, err = client.DialMQTT(nil, f.nodes[random.IntN(len(f.nodes))].MQTT, id, v)
				}
				return err
			})
			if l != nil {
				err = f.live(l, c, random)
			}
			if err != nil {
				f.t.Errorf("%s (MQTT %v): %v", id, v, err)
				return
			}
		}
	})
}

// live runs a client on one connection. The end of the connection is no error.
func (f *mqttFleet) live(l *client.MQTTLink, c qosClient, random *rand.Rand) error {
	defer l.Reset()
	defer context.AfterFunc(f.t.Context(), l.Reset)()
	if !l.Resumed {
		return fmt.Errorf("the session is lost")
	}
	c.resume(l)
	packets := 100
	if _, is := c.(*qosSubscriber); is {
		packets = 1500 // A subscriber must outpace all publishers, and gets a whole window again.
	}
	for left := random.IntN(packets); ; left-- {
		frame, err := l.Next()
		if _, malformed := err.(*wire.Error); malformed {
			return err
		}
		if err != nil || frame.Type == wire.DISCONNECT {
			return nil
		}
		answer, err := c.handle(frame)
		if err != nil || left == 0 {
			f.deaths.Add(1)
			return err
		}
		answer(l)
	}
}

// awaitProgress waits until each subscriber has all that was sent so far, and some messages more.
func (f *mqttFleet) awaitProgress() {
	var goals []int64
	for _, p := range f.publishers {
		goals = append(goals, p.sent.Load()+100+f.random.Int64N(100))
	}
	// A stalled client reconnects after client.MQTTPatience. A longer wait would hide that.
	must(f.t, harness.Await(client.MQTTPatience, "messages to arrive", func() error {
		for i, s := range f.subscribers {
			for p, goal := range goals {
				if got := s.next[p].Load(); got < goal && !f.t.Failed() {
					return fmt.Errorf("subscriber %d has %d of publisher %d, which sent %d", i, got, p, f.publishers[p].sent.Load())
				}
			}
		}
		return nil
	}))
	if f.t.Failed() {
		f.t.FailNow()
	}
}

// qosPublisher sends numbered messages to its own topic. It reuses each packet identifier at once,
// so that a broker which remembers one for too long loses a message.
type qosPublisher struct {
	index   int
	qos     byte
	sent    atomic.Int64
	flights []qosFlight // in the order of sending
}

type qosFlight struct {
	id       uint16
	number   int64
	received bool // PUBREC has come
}

const qosWindow = 8

func (p *qosPublisher) resume(l *client.MQTTLink) {
	for _, f := range p.flights {
		p.send(l, f, true)
	}
	for len(p.flights) < qosWindow {
		p.send(l, p.add(uint16(len(p.flights)+1)), false)
	}
}

func (p *qosPublisher) add(id uint16) qosFlight {
	f := qosFlight{id: id, number: p.sent.Add(1) - 1}
	p.flights = append(p.flights, f)
	return f
}

func (p *qosPublisher) send(l *client.MQTTLink, f qosFlight, dup bool) {
	if f.received {
		l.Send(&wire.Ack{Type: wire.PUBREL, PacketID: f.id})
		return
	}
	l.Send(&wire.Publish{
		Topic: fmt.Appendf(nil, "site%d/data/%d", p.index/2, p.index), QoS: p.qos, Dup: dup, PacketID: f.id,
		Payload: fmt.Append(nil, p.index, p.qos, f.number),
	})
}

func (p *qosPublisher) handle(frame wire.Frame) (func(*client.MQTTLink), error) {
	var ack wire.Ack
	err := ack.Decode(frame)
	i := slices.IndexFunc(p.flights, func(f qosFlight) bool { return f.id == ack.PacketID })
	if err != nil || i < 0 || ack.Code.Failed() && ack.Type != wire.PUBCOMP || p.flights[i].received != (ack.Type == wire.PUBCOMP) {
		return nil, fmt.Errorf("unexpected %+v with %+v in flight: %v", ack, p.flights, err)
	}
	p.flights[i].received = true
	next := p.flights[i]
	if ack.Type != wire.PUBREC {
		p.flights = slices.Delete(p.flights, i, i+1)
		next = p.add(ack.PacketID)
	}
	return func(l *client.MQTTLink) { p.send(l, next, false) }, nil
}

// qosSubscriber checks each message as it comes.
type qosSubscriber struct {
	qos  byte
	next []atomic.Int64    // by publisher: the first number that has not come
	held map[uint16]string // the payloads of QoS 2 messages that are not released
}

func (s *qosSubscriber) resume(*client.MQTTLink) {}

func (s *qosSubscriber) handle(frame wire.Frame) (func(*client.MQTTLink), error) {
	var ack wire.Ack
	answer := func(l *client.MQTTLink) { l.Send(&wire.Ack{Type: ack.Type, PacketID: ack.PacketID}) }
	if frame.Type == wire.PUBREL {
		err := ack.Decode(frame)
		ack.Type = wire.PUBCOMP
		delete(s.held, ack.PacketID)
		return answer, err
	}
	var p wire.Publish
	if err := p.Decode(frame); err != nil {
		return nil, err
	}
	ack.Type, ack.PacketID = wire.PUBACK, p.PacketID
	before, repeated := s.held[p.PacketID]
	if p.QoS == 2 {
		ack.Type, s.held[p.PacketID] = wire.PUBREC, string(p.Payload)
	}
	switch {
	case !repeated:
		return answer, s.take(&p)
	case before != string(p.Payload):
		return nil, fmt.Errorf("%q came with the identifier of %q, which is not released", p.Payload, before)
	}
	return answer, nil
}

func (s *qosSubscriber) take(p *wire.Publish) error {
	var publisher, qos byte
	var number int64
	if _, err := fmt.Sscan(string(p.Payload), &publisher, &qos, &number); err != nil || p.QoS != min(qos, s.qos) {
		return fmt.Errorf("%q came with QoS %d: %v", p.Payload, p.QoS, err)
	}
	switch next := s.next[publisher].Load(); {
	case number == next:
		s.next[publisher].Add(1)
	case number > next:
		return fmt.Errorf("%s: message %d is lost or overtaken by %d", p.Topic, next, number)
	case p.QoS == 2:
		return fmt.Errorf("%s: message %d came twice at QoS 2, before %d", p.Topic, number, next)
	}
	return nil
}
