package pump

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/protocols/amqp/wire"
)

// withholdTime is how long the source may be silent before a pump near its limit acknowledges
// everything. The remaining messages may take days to arrive.
const withholdTime = 2 * time.Second

// acknowledge settles the stored messages. isAll means that the pump holds no earlier messages.
//
// Consecutive tags share one acknowledgement. RabbitMQ buffers a burst of acknowledgements for a
// quorum queue in the channel, and discards that buffer when the channel closes.
func (p *Pump) acknowledge(isAll bool) error {
	if len(p.stored) == 0 {
		return nil
	}
	slices.Sort(p.stored)
	var acks []wire.Method
	before := p.settled
	for _, tag := range p.stored {
		if isAll || tag == p.settled+1 {
			p.settled = tag
		} else {
			acks = append(acks, &wire.BasicAck{DeliveryTag: tag})
		}
	}
	if p.settled != before {
		acks = append(acks, &wire.BasicAck{DeliveryTag: p.settled, Multiple: true})
	}
	p.stored, p.acknowledged = p.stored[:0], time.Now()
	return p.in.Send(acks...)
}

// acknowledgeWithinLimit withholds the acknowledgements that would make the source send more than
// the target wants. The surplus would have to be requeued, which a delivery limit counts.
func (p *Pump) acknowledgeWithinLimit(prefetch int) error {
	surplus := int(min(max(int64(prefetch)-p.Left(), 0), int64(len(p.stored))))
	slices.Sort(p.stored)
	n := len(p.stored) - surplus
	withheld := p.stored[n:]
	p.stored = p.stored[:n]
	err := p.acknowledge(true)
	p.stored = append(p.stored, withheld...)
	return err
}
