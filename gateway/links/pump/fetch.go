package pump

import (
	"errors"
	"slices"

	"github.com/polylog-broker/polylog/gateway/links/amqpclient"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// fetchMax is how many gets are pipelined.
const fetchMax = 100

// fetch forwards a queue's messages with basic.get, because cancelling a consumer would delete an
// auto-delete queue that has had no other. It counts the messages first, because an empty get would
// look like a polling client.
func (p *Pump) fetch() (isEmpty bool, err error) {
	if p.in, err = p.Owner.Channel(); err != nil {
		return false, err
	}
	defer p.in.Drop()
	p.stored, p.settled = p.stored[:0], 0
	for p.ctx.Err() == nil && p.window() > 0 {
		count, err := amqpclient.Call[*wire.QueueDeclareOk](p.in, &wire.QueueDeclare{Queue: []byte(p.From.Name), Passive: true})
		if err != nil {
			return false, err
		}
		if count.MessageCount == 0 {
			return true, p.in.Close()
		}
		if err := p.carryGets(min(p.window(), fetchMax, int(count.MessageCount))); err != nil {
			p.giveBack()
			return false, err
		}
	}
	return false, p.close()
}

// carryGets sends gets, and forwards their messages.
func (p *Pump) carryGets(n int) error {
	p.asked = n
	err := p.in.Send(slices.Repeat([]wire.Method{&wire.BasicGet{Queue: []byte(p.From.Name)}}, n)...)
	for err == nil && p.asked > 0 {
		batch, _, failure := p.collect(n, true)
		if failure != nil && !errtype.Is[Fatal](failure) {
			return failure
		}
		if err = errors.Join(p.carry(batch, n), failure); err == nil {
			err = p.acknowledge(true)
		}
	}
	return err
}

// asDelivery converts an event to a delivery, and counts the responses to gets.
func (p *Pump) asDelivery(method wire.Method) (d *wire.BasicDeliver, is bool) {
	switch m := method.(type) {
	case *wire.BasicGetOk:
		p.asked--
		return &wire.BasicDeliver{DeliveryTag: m.DeliveryTag, Redelivered: m.Redelivered, Exchange: m.Exchange, RoutingKey: m.RoutingKey}, true
	case *wire.BasicGetEmpty:
		p.asked--
		p.NoteMiss()
	}
	d, is = method.(*wire.BasicDeliver)
	return d, is
}
