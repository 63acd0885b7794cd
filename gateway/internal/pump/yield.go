package pump

import (
	"context"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// A target that is blocked may still take what it was sent, so a pump cannot give that back without
// repeating it. It can give up all else, and then the queue can flow the other way meanwhile.

// HasYielded reports whether the pump takes no further message. Any goroutine may call it.
func (p *Pump) HasYielded() bool { return p.hasYielded.Load() }

// store hands the pump's channel to another goroutine, if Yield ends before the target answers.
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

// yield cancels the consumer, and returns the messages that have come after the batch. The pump's
// next use of the channel notices a failure.
func (p *Pump) yield() {
	if p.From.IsFetched {
		p.hasYielded.Store(true)
		return
	}
	p.Owner.NoteConsumer(true, true)
	err := p.in.Send(&wire.BasicCancel{ConsumerTag: []byte(consumerTag)})
	p.hasYielded.Store(true)
	var returns []wire.Method
	for isOver := err != nil; !isOver; {
		p.in.Release() // other blocked pumps may have spent the budget
		e, err := p.in.Next(nil)
		if m, is := e.Method.(*wire.BasicDeliver); is {
			returns = append(returns, &wire.BasicNack{DeliveryTag: m.DeliveryTag, Requeue: true})
		}
		_, isOver = e.Method.(*wire.BasicCancelOk)
		isOver = isOver || err != nil
	}
	_ = p.in.Send(returns...)
	_ = p.acknowledge(false)
	p.Owner.NoteConsumer(false, false)
}
