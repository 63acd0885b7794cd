package delay

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Options configure a scheduler. All fields are required.
type Options struct {
	Topics *topic.Catalog
	Router *exchange.Router
	Now    func() time.Time
	After  func(time.Duration) <-chan time.Time
	// Logger receives the log lines. It may be nil.
	Logger *logging.Logger
}

// Scheduler releases delayed messages. One goroutine calls Await and Release; any may call Stats.
type Scheduler struct {
	opts   Options
	store  *logstore.Store
	buffer logstore.Buffer

	released, dropped atomic.Int64
}

// NewScheduler returns a scheduler for the catalog's store.
func NewScheduler(o Options) *Scheduler { return &Scheduler{opts: o, store: o.Topics.Store()} }

const (
	// awaitMax limits a wait, so that the scheduler notices a change of the clock or the leader, and
	// the end of an import.
	awaitMax = time.Second
	// awaitInbox is the wait while there is no inbox whose growth could end the wait.
	awaitInbox = 100 * time.Millisecond
)

// Await returns when Release may have work, or when ctx ends.
func (s *Scheduler) Await(ctx context.Context) {
	changed := s.store.Changed()
	inbox, ok := s.opts.Router.DelayInbox()
	if !ok { // only a transaction can create it
		select {
		case <-ctx.Done():
		case <-changed:
		}
		select {
		case <-ctx.Done():
		case <-s.opts.After(awaitInbox):
		}
		return
	}
	grown := make(chan struct{}, 1)
	defer s.store.NotifyGrowth(inbox, grown)()
	wait := s.idleFor(inbox)
	if wait <= 0 {
		return
	}
	select {
	case <-ctx.Done():
	case <-grown:
	case <-s.opts.After(wait):
		if wait == awaitMax {
			s.buffer = logstore.Buffer{}
		}
	}
}

// idleFor returns how long there is no work unless the inbox grows. Errors are left to Release.
func (s *Scheduler) idleFor(inbox logstore.Shard) time.Duration {
	if first, next, err := s.store.Bounds(inbox); err != nil || first < next {
		return 0
	}
	b, err := nextBucket(s.store, 0)
	if err != nil {
		return 0
	}
	return min(time.UnixMilli(int64(b.start)*tickMillis).Sub(s.opts.Now()), awaitMax)
}

// Release sorts new envelopes into buckets and releases the messages that are due, until it has
// caught up or another scheduler has done the work.
func (s *Scheduler) Release(ctx context.Context) error {
	inbox, ok := s.opts.Router.DelayInbox()
	if !ok {
		return nil
	}
	for limit := stepRecords; ; {
		st := newStep(s, limit)
		switch err := st.run(ctx, inbox); {
		case isTooLarge(err) && st.records > 1:
			limit = st.records / 2
		case err != nil && st.isOvertaken(err):
			return nil
		case err != nil || !st.behind:
			return err
		default:
			limit = min(limit+limit/4+1, stepRecords)
		}
	}
}

// IsBehind reports whether any message that was due before a time in Unix ms may still be waiting.
// Any goroutine may call it.
func (s *Scheduler) IsBehind(millis int64) bool {
	inbox, ok := s.opts.Router.DelayInbox()
	if !ok {
		return false
	}
	c, _ := readClock(s.store)
	if unsorted, _ := s.store.Live(inbox); unsorted > 0 && c.tick < tickAt(millis) {
		return true
	}
	b, err := nextBucket(s.store, 0) // Release reports the error
	return err == nil && b.start <= tickAt(millis)
}

// isTooLarge reports whether a step's messages, with all their queues, exceed one transaction.
func isTooLarge(err error) bool {
	_, full := errors.AsType[*publish.FullError](err)
	_, limit := errors.AsType[*logstore.LimitError](err)
	return full || limit
}

// Stats are a scheduler's metrics.
type Stats struct {
	Waiting  int64 // messages in the whole cluster
	Released int64 // released by this node to at least one queue
	Dropped  int64 // dropped by this node, because they had no queue when they were due
}

// Stats returns the current metrics.
func (s *Scheduler) Stats() Stats {
	f := Stats{Released: s.released.Load(), Dropped: s.dropped.Load()}
	count := func(sh logstore.Shard) {
		if n, err := s.store.Live(sh); err == nil {
			f.Waiting += n
		}
	}
	if inbox, ok := s.opts.Router.DelayInbox(); ok {
		count(inbox)
	}
	for b, err := nextBucket(s.store, 0); err == nil && b.start != never; b, err = nextBucket(s.store, b.start+1) {
		count(b.shard)
	}
	for _, sh := range heldShards(s.store) {
		count(sh)
	}
	return f
}
