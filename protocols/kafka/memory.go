package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/budget"
)

// accounts holds a connection's accounts in the broker's memory budget.
type accounts struct {
	receiving *budget.Account     // counts the request that is being read
	fetching  *budget.Reservation // counts the records that the running fetch has read

	// connection.mu guards these fields.
	requests   *budget.Account // counts the unanswered requests
	answers    *budget.Account // counts the unwritten responses
	unanswered int64           // size of the unanswered requests
	unwritten  int64           // size of the unwritten responses
}

func (c *connection) openAccounts() {
	b := c.server.memory
	evict := func() {
		c.server.opts.log.Warnf("kafka: closed the connection of %s: %v", c.remote, budget.ErrEvicted)
		c.fail(budget.ErrEvicted)
	}
	c.accounts = accounts{
		receiving: b.Account(budget.Incoming, evict), fetching: b.Reservation(budget.Outgoing, 1),
		requests: b.Account(budget.Incoming, evict), answers: b.Account(budget.Outgoing, evict),
	}
}

// add adjusts the sizes of the requests and responses. The caller holds connection.mu.
func (a *accounts) add(requests, answers int64) {
	a.unanswered += requests
	a.unwritten += answers
	a.requests.Set(int(a.unanswered))
	a.answers.Set(int(a.unwritten))
}

// isFull reports whether memory is tight and the connection must finish its requests before it
// reads more. The caller holds connection.mu.
func (a *accounts) isFull(usual int) bool {
	return a.unanswered >= int64(a.requests.Window(usual)) || a.unwritten >= int64(a.answers.Window(usual))
}

// reserve waits until the budget has granted a request. It first waits for the beginning of the
// request, so announcing one reserves nothing.
func (c *connection) reserve(key int16, size int) error {
	need := budget.ForIncoming(size)
	if need == 0 {
		return nil
	}
	if key != int16(kmsg.Produce) {
		need = realPerByte * size
	}
	c.extend(c.server.opts.Limits.StallTimeout)
	if _, err := c.in.Peek(readBuffer); err != nil {
		return err
	}
	if !c.accounts.receiving.Await(need, c.ctx.Done()) {
		return context.Cause(c.ctx)
	}
	return nil
}

// withScratch runs work that may need the given memory, within kafka.decoding_memory and the
// budget.
func (s *Server) withScratch(ctx context.Context, bytes int, work func() error) error {
	taken, ok := s.decode.take(int64(bytes), ctx.Done())
	if !ok {
		return ctx.Err()
	}
	defer s.decode.give(taken)
	return s.memory.Run(ctx, budget.Scratch, 1, func(r *budget.Reservation) error {
		if err := r.Admit(bytes); err != nil {
			return err
		}
		return work()
	})
}
