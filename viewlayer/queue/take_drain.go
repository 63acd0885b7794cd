package queue

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// Drain delivers messages until the sink is full or none are ready. That includes all messages that
// any node had confirmed before the call, and those that this node had preclaimed. Like a Get, a
// drain does not wait for its node's turn. It gets nothing while the consumer is not the single
// active one, or while a consumer of a higher priority has credit.
//
// Drain calls the sink, so the caller holds no lock that the sink needs.
func (c *Consumer) Drain(ctx context.Context) error {
	if c.streamer == nil {
		c.drains.Store(true)
		if full, err := c.takeAll(ctx); full || err != nil {
			return err
		}
	}
	if err := c.q.v.awaitLatest(ctx); err != nil {
		return err
	}
	if c.streamer != nil {
		return c.streamer.drain(ctx)
	}
	_, err := c.takeAll(ctx)
	return err
}

// takeAll takes for the consumer until nothing is left for it, or until its sink is full.
func (c *Consumer) takeAll(ctx context.Context) (full bool, err error) {
	for n := 1; n > 0 && err == nil; {
		err = c.q.v.store.AwaitRemote(ctx, func() (err error) {
			n, err = withMemory(ctx, c.q.v, func(r *budget.Reservation) (n int, err error) {
				n, full, err = c.takeAlone(ctx, r)
				return n, err
			})
			return err
		})
	}
	return full, err
}

func (c *Consumer) takeAlone(ctx context.Context, r *budget.Reservation) (n int, full bool, err error) {
	q, err := c.q.lock(ctx)
	if err != nil {
		return 0, false, err
	}
	defer q.taking.unlock()
	if err := q.quiesce(ctx, beforeDrain, c.registrations()...); err != nil {
		return 0, false, err
	}
	if some, err := q.hasMessages(); err != nil || !some {
		return 0, false, err
	}
	ctx = context.WithoutCancel(ctx) // the outcome of a take must be known
	if err := q.trim(ctx); err != nil {
		return 0, false, err
	}
	if first, err := c.comesFirst(); !first {
		return 0, false, err
	}
	sink := c.sink()
	credit := sink.Reserve(takeMax)
	if credit == 0 {
		return 0, true, nil
	}
	t := &q.taker
	t.grants = t.grants[:0]
	t.grant(c.sub.Holder, c, sink, c.sub.NoAck, credit)
	q.turn++
	if n, err = q.takeWithin(ctx, r); n < credit {
		sink.Release(credit - n)
	}
	return n, false, err
}

// comesFirst reports whether consumer priorities and single active consumer allow c to get the next
// message. The caller holds the taking lock.
func (c *Consumer) comesFirst() (bool, error) {
	consumers, err := c.q.mayServe()
	if !slices.Contains(consumers, c) || c.priority < c.q.competitors().ready {
		return false, err
	}
	return !slices.ContainsFunc(consumers, func(o *Consumer) bool { return o.priority > c.priority && o.hasCredit() }), nil
}

// drain makes the streamer read again, and waits until it runs out of messages or credit.
func (st *streamer) drain(ctx context.Context) error {
	done := make(chan struct{})
	for ask := st.drains; ; {
		select {
		case ask <- done:
			ask = nil
		case <-done:
			return nil
		case <-st.ended:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// answerDrain completes the pending drain request, if any.
func (st *streamer) answerDrain() {
	if st.drained != nil {
		close(st.drained)
		st.drained = nil
	}
}

// answerDrains is like answerDrain, but also completes a request still waiting on st.drains.
func (st *streamer) answerDrains() {
	st.answerDrain()
	select {
	case st.drained = <-st.drains:
		st.answerDrain()
	default:
	}
}
