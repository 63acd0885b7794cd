package bench

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// mqttSubscriber receives and acknowledges all messages of a round.
type mqttSubscriber struct {
	*mqttConnection
	index    int
	backlogs []backlog
	done     chan error // receives the result of run

	latency                Histogram
	received, acknowledged int // since the last report
	unreleased             int // QoS 2 messages that wait for their PUBREL
}

func (m *MQTT) consumer(ctx context.Context, r *round, index int) (client, error) {
	c, err := m.dial(ctx, r, consumersNode(index, len(m.nodes)), fmt.Sprint("s", index))
	if err != nil {
		return nil, err
	}
	all := wire.Subscription{Filter: m.topic(r.id, "+"), QoS: byte(m.QoS)}
	request := wire.Subscribe{PacketID: 1, Subscriptions: []wire.Subscription{all}}
	var answer wire.Suback
	err = c.call(request.Append(nil, c.version), wire.SUBACK, answer.Decode)
	if err == nil && answer.Codes[0] != wire.Code(m.QoS) {
		err = mqttRefusal(fmt.Sprint("did not grant QoS ", m.QoS), answer.Codes[0], answer.Properties)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	s := &mqttSubscriber{mqttConnection: c, index: index, backlogs: m.backlogs, done: make(chan error, 1)}
	c.idle = s.report
	return s, nil
}

func (s *mqttSubscriber) run(context.Context) error {
	err := s.read()
	s.r.measured(&s.r.arrive, &s.latency)
	s.done <- err
	return err
}

// read processes messages until the ping from finish is answered and all QoS 2 handshakes are
// complete.
func (s *mqttSubscriber) read() error {
	for finished := false; !finished || s.unreleased > 0; {
		f, err := s.next()
		switch {
		case err != nil:
		case f.Type == wire.PUBLISH:
			err = s.take(f)
		case f.Type == wire.PUBREL:
			err = s.complete(f)
		case f.Type == wire.PINGRESP:
			finished = true
		default:
			err = fmt.Errorf("the broker sent %v to a subscriber", f.Type)
		}
		if err != nil {
			return err
		}
	}
	return s.disconnect()
}

func (s *mqttSubscriber) take(f wire.Frame) error {
	var p wire.Publish
	if err := p.Decode(f); err != nil {
		return err
	}
	if stamp, fresh := s.r.arrivedIn(s.index, p.Payload, p.Dup, s.heard, &s.latency); fresh {
		s.backlogs[stamp.producer].delivered()
	}
	s.received++
	switch p.QoS {
	case 1:
		s.answer(wire.PUBACK, p.PacketID)
		s.acknowledged++
	case 2:
		s.answer(wire.PUBREC, p.PacketID)
		s.unreleased++
	}
	return nil
}

func (s *mqttSubscriber) complete(f wire.Frame) error {
	var release wire.Ack
	if err := release.Decode(f); err != nil {
		return err
	}
	s.answer(wire.PUBCOMP, release.PacketID)
	s.unreleased--
	s.acknowledged++
	return nil
}

func (s *mqttSubscriber) report() {
	if s.received > 0 {
		s.r.received(s.received, s.heard)
	}
	s.r.acknowledged.Add(int64(s.acknowledged))
	s.received, s.acknowledged = 0, 0
}

func (s *mqttSubscriber) finish(context.Context) error {
	if err := s.ping(); err != nil {
		return err
	}
	return <-s.done // The ping's deadline bounds the wait.
}
