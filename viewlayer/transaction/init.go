package transaction

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// Init assigns a transactional ID to a producer, aborts the ID's open transaction and fences all
// earlier producers. A producer that names its session continues only if no other producer has
// taken the ID (KIP-360). The result is durable.
func (c *Coordinator) Init(ctx context.Context, p Producer, timeout time.Duration) (s Session, err error) {
	switch {
	case p.ID == "" || len(p.ID) > idMax:
		return NoSession, ErrInvalidID
	case timeout <= 0 || timeout > c.opts.TimeoutMax:
		return NoSession, fmt.Errorf("%w: %v, at most %v is allowed", ErrTimeout, timeout, c.opts.TimeoutMax)
	}
	err = c.retry(ctx, func() error {
		e, err := c.loadSettled(ctx, nameOf(p.Namespace, p.ID))
		if err != nil {
			return err
		}
		if err := c.checkMine(p); err != nil {
			return err
		}
		next, err := c.initState(ctx, e, p.Session)
		if err != nil {
			return err
		}
		next.outcome, next.timeout = noOutcome, timeout.Milliseconds()
		if e.isOpen() {
			return c.decideAbort(ctx, e, next)
		}
		s, err = c.replace(ctx, e, next)
		return err
	})
	return s, err
}

// initState returns the new state for a producer, which may or may not have a session.
func (c *Coordinator) initState(ctx context.Context, e *entry, had Session) (next state, err error) {
	switch {
	case e.raw == nil:
		namespace, _ := splitName(e.name)
		if err := c.opts.Topics.Quotas().Of(namespace).Admit(vhostquota.Producers, 1); err != nil {
			return next, err
		}
		if err := c.store.Memory().AdmitState(keyBytes + len(e.name)); err != nil {
			return next, err
		}
		next.previous = NoSession
		if e.lostToRestore(had) {
			next.previous = had
		}
		next.ProducerID, err = c.opts.Producers.NewID(ctx)
	case e.lostToRestore(had), had == NoSession && e.predatesRestore(): // any later epoch may be in use
		next.previous = had
		next.ProducerID, err = c.opts.Producers.NewID(ctx)
	case had == NoSession:
		next = e.bumped()
		next.previous = NoSession
	case had == e.Session:
		next = e.bumped()
	case had == e.previous && !e.isOpen():
		next = e.state
	default:
		err = ErrFenced
	}
	return next, err
}
