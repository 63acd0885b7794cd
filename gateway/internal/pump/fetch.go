package pump

import (
	"errors"

	"github.com/polylog-broker/polylog/gateway/internal/remote"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// fetchMax is how many gets are sent ahead of their answers, and fetchBytes about what they bring.
const fetchMax, fetchBytes = 100, 128 << 10

// fetch carries what a queue has by gets. The end of a consumer would delete an auto-delete queue
// that has had no other. It counts first, because an empty get would look like a client's poll.
func (p *Pump) fetch() (isEmpty bool, err error) {
	if p.in, err = p.Owner.Channel(); err != nil {
		return false, err
	}
	defer p.in.Drop()
	p.stored = p.stored[:0]
	for room := 1; room > 0 && p.ctx.Err() == nil; {
		count, err := remote.Call[*wire.QueueDeclareOk](p.in, &wire.QueueDeclare{Queue: []byte(p.From.Name), Passive: true})
		if err != nil {
			return false, err
		}
		if count.MessageCount == 0 {
			return true, p.in.Close()
		}
		most := min(max(p.window(), 1), max(fetchBytes/max(p.size, 1), 1), fetchMax, int(count.MessageCount))
		batch, err := p.get(most)
		if err != nil && !errors.As(err, new(Fatal)) {
			return false, err // the end of the channel returns the batch
		}
		if err = errors.Join(p.carry(batch, most), err); err == nil {
			err = p.acknowledge(true)
		}
		if err != nil {
			p.giveBack()
			return false, err
		}
		room = p.window()
	}
	return false, p.close()
}

// get keeps its messages outside the budget of the connection, so only fetchBytes bounds them.
func (p *Pump) get(n int) (batch []*Delivery, err error) {
	gets := make([]wire.Method, n)
	for i := range gets {
		gets[i] = &wire.BasicGet{Queue: []byte(p.From.Name)}
	}
	if err := p.in.Send(gets...); err != nil {
		return nil, err
	}
	for range n {
		e, err := p.in.Next(nil) // the heartbeats end a silent connection
		if err != nil {
			return nil, err
		}
		if m, is := e.Method.(*wire.BasicGetOk); is {
			d, err := p.take(e, m.DeliveryTag, m.Exchange, m.RoutingKey, m.Redelivered)
			if err != nil {
				return batch, err
			}
			batch = append(batch, d)
		}
	}
	return batch, nil
}
