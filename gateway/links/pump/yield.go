package pump

import (
	"context"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// A blocked target may still accept what it was sent, so a pump cannot requeue those messages
// without duplicating them. It can give up all other messages, so that the queue can meanwhile be
// forwarded in the other direction.

// HasYielded reports whether the pump has stopped taking messages. It is safe for concurrent use.
func (p *Pump) HasYielded() bool { return p.hasYielded.Load() }

// store stores a batch. If Yield is cancelled before the target responds, it hands the pump's
// channel to another goroutine.
func (p *Pump) store(batch []*Delivery) (isOpen bool, err error) {
	if p.Yield == nil || p.HasYielded() {
		return p.To.Store(p.grace, batch)
	}
	yielded := make(chan struct{})
	stop := context.AfterFunc(p.Yield, func() {
		defer close(yielded)
		p.yield()
	})
	isOpen, err = p.To.Store(p.grace, batch)
	if !stop() {
		<-yielded
	}
	return isOpen, err
}

// yield cancels the consumer, and requeues the messages that arrived after the batch. The pump's
// next use of the channel notices a failure.
func (p *Pump) yield() {
	consumes := !p.From.IsFetched
	if consumes {
		p.Owner.NoteConsumer(true, true)
		defer p.Owner.NoteConsumer(false, false)
		_ = p.in.Send(&wire.BasicCancel{ConsumerTag: p.tag()})
	}
	p.hasYielded.Store(true)
	var returns []wire.Method
	for consumes || p.asked > 0 {
		p.in.Release() // the other queues need the budget
		e, err := p.in.Next(nil)
		if err != nil {
			return
		}
		if m, is := p.asDelivery(e.Method); is {
			returns = append(returns, &wire.BasicNack{DeliveryTag: m.DeliveryTag, Requeue: true})
		} else if _, isOver := e.Method.(*wire.BasicCancelOk); isOver {
			consumes = false
		}
	}
	p.in.Release()
	_ = p.in.Send(returns...)
	_ = p.acknowledge(false)
}
