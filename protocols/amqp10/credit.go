package amqp10

import "github.com/polylog-broker/polylog/protocols/amqp10/wire"

// linkCredit is the flow state of the broker's sending link. Its count begins at 0, and wraps.
type linkCredit struct{ count, left uint32 }

// grant applies the credit of a flow, minus the transfers that the client had not seen when it sent
// the flow.
func (c *linkCredit) grant(f *wire.Flow) {
	if f.LinkCredit.Set {
		unseen := c.count - f.DeliveryCount.Value
		c.left = f.LinkCredit.Value - min(unseen, f.LinkCredit.Value)
	}
}

// spend counts a message. The client may have withdrawn its credit since it was reserved.
func (c *linkCredit) spend() {
	c.count++
	c.left -= min(c.left, 1)
}

// draining tracks the response that a consumer must send to the client's last flow.
type draining struct {
	drain    bool // the client wants its credit used up at once
	echo     bool // the client wants the link's state
	drained  bool // nothing more is ready for the drain
	flows    int  // counts the client's flows
	asking   bool // runDrain is running
	heldBack bool // Reserve has refused for a temporary reason, and wake will follow
}

func (to *consumer) flow(f *wire.Flow) error {
	to.s.mu.Lock()
	defer to.s.mu.Unlock()
	to.credit.grant(f)
	to.granted = f.LinkCredit.Value
	to.flows++
	to.drain, to.drained, to.echo = f.Drain, false, to.echo || f.Echo
	to.answerFlow()
	if to.drain && !to.asking {
		to.asking = true
		go to.runDrain()
	}
	if to.credit.left > 0 || to.asking {
		to.wake()
	}
	return nil
}

// answerFlow sends the link's state if the client has requested it, once all earlier transfers are
// sent. The caller holds the session's lock.
func (to *consumer) answerFlow() {
	drained := to.drain && (to.drained || to.credit.left == 0)
	if !drained && !to.echo || to.reserved > 0 || to.stalled > 0 || to.isOver() {
		return
	}
	if drained {
		to.credit = linkCredit{count: to.credit.count + to.credit.left}
	} else if to.drain {
		return // the end of the drain answers the echo too
	}
	to.s.sendFlowLocked(wire.Flow{
		Handle: wire.Some(to.l.handle), DeliveryCount: wire.Some(to.credit.count), LinkCredit: wire.Some(to.credit.left), Drain: drained,
	})
	to.drain, to.echo = false, false
}

// runDrain asks the queue for all ready messages, until the client's last drain can be answered.
func (to *consumer) runDrain() {
	s := to.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for to.drain && !to.drained && to.ctx.Err() == nil {
		flows := to.flows
		to.heldBack = s.outgoing.settler.goingBack > 0 // the messages being requeued are about to be ready
		if to.heldBack {
			s.outgoing.waiting[to] = struct{}{}
		}
		s.mu.Unlock()
		s.c.publisher.AwaitEarlier() // the client may have sent the message that it asks for
		// A queue that cannot deliver now has nothing ready. Its dispatcher reports the error.
		_ = to.of.Drain(to.ctx)
		s.mu.Lock()
		switch {
		case flows != to.flows:
		case to.heldBack && to.drain:
			s.mu.Unlock()
			select {
			case <-to.woken:
			case <-to.ctx.Done():
			}
			s.mu.Lock()
		default:
			to.drained = true
			to.answerFlow()
		}
	}
	to.asking = false
}
