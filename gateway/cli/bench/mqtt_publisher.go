package bench

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/protocols/mqtt/wire"
)

// mqttPublisher publishes to one topic. One goroutine writes, another reads the acknowledgements.
// A message counts as confirmed with its PUBACK or PUBCOMP, and at QoS 0 once it is written.
type mqttPublisher struct {
	*mqttConnection
	index   int
	message wire.Publish
	window  *window // stays empty at QoS 0
	backlog *backlog
	latency Histogram
}

func (m *MQTT) producer(ctx context.Context, r *round, index int) (client, error) {
	c, err := m.dial(ctx, r, producersNode(index, len(m.nodes)), fmt.Sprint("p", index))
	if err != nil {
		return nil, err
	}
	p := &mqttPublisher{
		mqttConnection: c, index: index, backlog: &m.backlogs[index],
		window: newWindow(min(r.load.Window, c.receiveMax)),
		message: wire.Publish{
			Topic: m.topic(r.id, index%r.load.Queues), QoS: byte(m.QoS), Payload: noise(r.load.Size),
		},
	}
	c.idle = p.window.advance
	return p, nil
}

func (p *mqttPublisher) run(ctx context.Context) error {
	defer p.r.measured(&p.r.confirm, &p.latency)
	return p.window.publish(ctx, p, p.r.load.Patience, p.ping)
}

func (p *mqttPublisher) write(ctx context.Context) error {
	pace, patience := p.r.pace(p.index), p.r.load.Patience
	burst := max(writeBytes/p.message.Size(p.version), 1)
	var out []byte
	for {
		capacity := min(p.window.capacity(ctx), p.backlog.capacity(ctx, pace.sent, patience), burst)
		if capacity == 0 {
			return nil
		}
		n, at := pace.next(capacity)
		if n == 0 {
			return nil
		}
		out = out[:0]
		for range n {
			out = p.append(out, pace.stamp(at))
		}
		p.r.sent(p.index, pace.sent)
		if err := p.send(out); err != nil {
			return err
		}
		if p.message.QoS == 0 {
			p.r.settled(&p.r.confirmed, n, p.r.now())
		}
	}
}

func (p *mqttPublisher) append(out []byte, s stamp) []byte {
	if p.message.QoS == 0 {
		p.r.ledgers[p.index].confirmed.add(s.number)
	} else {
		p.window.send(s.at)
	}
	s.put(p.message.Payload)
	p.message.PacketID = uint16(s.number%packetIDs) + 1
	return p.message.Append(out, p.version)
}

// read processes acknowledgements until the response to the final ping arrives.
func (p *mqttPublisher) read() error {
	for {
		f, err := p.next()
		if err != nil {
			return err
		}
		switch f.Type {
		case wire.PUBACK, wire.PUBREC, wire.PUBCOMP:
			if err := p.settle(f); err != nil {
				return err
			}
		case wire.PINGRESP:
			return p.disconnect()
		default:
			return fmt.Errorf("the broker sent %v to a publisher", f.Type)
		}
	}
}

func (p *mqttPublisher) settle(f wire.Frame) error {
	var ack wire.Ack
	if err := ack.Decode(f); err != nil {
		return err
	}
	if ack.Type == wire.PUBREC && !ack.Code.Failed() {
		p.answer(wire.PUBREL, ack.PacketID)
		return nil
	}
	number := numberOf(ack.PacketID, p.window.low.Load())
	at, open := p.window.settle(number)
	switch {
	case !open:
		return fmt.Errorf("the broker sent %v for the unused identifier %d", ack.Type, ack.PacketID)
	case ack.Code.Failed():
		p.r.settled(&p.r.refused, 1, p.heard)
	default:
		p.latency.Add(p.heard - at)
		p.r.ledgers[p.index].confirmed.add(number)
		p.r.settled(&p.r.confirmed, 1, p.heard)
	}
	return nil
}

// numberOf returns the number of the first message at or after low that has the packet identifier.
func numberOf(packetID uint16, low uint64) uint64 {
	return low + (uint64(packetID)-1+packetIDs-low%packetIDs)%packetIDs
}

func (p *mqttPublisher) finish(context.Context) error { return nil }
