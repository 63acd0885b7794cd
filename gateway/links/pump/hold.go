package pump

import (
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// The delay between attempts to store a held message grows within these limits.
const holdPauseMin, holdPauseMax = 20 * time.Millisecond, time.Second

// carryHolding is like carry, for a pump with Hold. It retries the first refused message until the
// target accepts it, even after a consumer timeout has requeued that message. That causes one
// duplicate, whereas consuming again would add a requeue at each timeout.
func (p *Pump) carryHolding(batch []*Delivery) error {
	for most, wait := len(batch), holdPauseMin; len(batch) > 0; {
		err := p.Owner.Prepare(batch)
		if err == nil {
			_, err = p.store(batch[:min(most, len(batch))])
		}
		batch = p.withoutStored(batch)
		p.Owner.NoteTrouble(err)
		if errtype.Is[Fatal](err) {
			return err
		}
		if err == nil {
			if err := p.in.Err(); err != nil { // the source has requeued the rest
				return err
			}
			most, wait, p.IsBlocked = len(batch), holdPauseMin, false
			continue
		}
		most, p.IsBlocked = 1, true
		p.Owner.NoteRefusal()
		if wait == holdPauseMax || p.Left == nil && p.ctx.Err() == nil {
			_ = p.acknowledge(false) // a closed channel matters only once the target accepts again
		}
		tick.Sleep(p.Hold, wait)
		if p.Hold.Err() != nil {
			return err
		}
		wait = min(2*wait, holdPauseMax)
	}
	return nil
}

// hasCounter reports whether a redelivered message shows that its queue counts requeues. A classic
// queue without a delivery limit adds neither header.
func hasCounter(properties []byte) bool {
	var props message.Properties
	if props.Parse(properties) != nil || !props.Has(message.FlagHeaders) {
		return false
	}
	for _, name := range []string{message.HeaderDeliveryCount, message.HeaderAcquiredCount} {
		v, _ := props.Headers.Get(name)
		if n, _ := v.Int(); n > 0 {
			return true
		}
	}
	return false
}
