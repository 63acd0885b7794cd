package outbox

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/outbox/internal/pause"
)

// relay is one call of Outbox.Relay. Its fields belong to the goroutine of run, unless they say
// otherwise.
//
// A relay keeps no position in the table. Each round reads the rows that are ready, so a row whose
// transaction commits behind rows with higher numbers is found like any other.
type relay[Tx any] struct {
	*Outbox[Tx]
	opts   RelayOptions[Tx]
	sender Sender
	log    *slog.Logger
	id     string
	wake   chan struct{}

	slots    atomic.Int64 // the set of leased slots; the cleaner reads it too
	nextBeat time.Time    // when the lease is renewed and the slots are shared out again
	nextFree time.Time    // when freeKeys runs again
}

// Relay sends the outbox's messages until ctx ends, and removes old rows. It outlasts outages of
// the broker and the database, and logs them. It returns an error only for invalid arguments.
//
// Any number of relays may run on one table, in any processes: up to 32 share the keys, and take
// over from a relay that dies. When ctx ends, Relay finishes the messages that are in flight and
// hands its keys over, so that a clean shutdown sends nothing twice.
func (o *Outbox[Tx]) Relay(ctx context.Context, sender Sender, opts RelayOptions[Tx]) error {
	if err := opts.fillIn(); err != nil {
		return err
	}
	if sender == nil {
		return errors.New("outbox: a relay needs a sender")
	}
	if opts.Listener == nil {
		opts.Listener, _ = o.db.driver.(Listener)
	}
	r := &relay[Tx]{
		Outbox: o, opts: opts, sender: sender, log: opts.Logger.With("table", o.table),
		id: rand.Text(), wake: make(chan struct{}, 1),
	}
	o.db.relays.Store(r.wake, nil)
	defer o.db.relays.Delete(r.wake)

	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	background.Go(func() { r.clean(ctx) })
	if opts.Listener != nil {
		background.Go(func() { r.listen(ctx) })
	}
	r.run(ctx)
	return nil
}

// firstPoll is the wait after a round that found messages. The wait doubles while no more come.
const firstPoll = 5 * time.Millisecond

func (r *relay[Tx]) run(ctx context.Context) {
	defer r.resign(ctx)
	failures, idle := 0, 0
	for ctx.Err() == nil {
		next, err := r.round(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			failures++
			r.outages.Add(1)
			r.log.Warn("outbox: the relay was interrupted; will retry", "error", err)
			r.resign(ctx) // another relay may still reach the broker
			pause.AfterFailures(ctx, failures)
			continue
		}
		failures = 0
		if next <= 0 {
			idle = 0
			continue
		}
		poll := pause.Doubled(firstPoll, r.opts.PollInterval, idle)
		idle++
		select {
		case <-r.wake:
		case <-time.After(min(next, poll, time.Until(r.nextBeat))):
		case <-ctx.Done():
		}
	}
}

// round reads a batch, sends it and records the outcome. It returns how long the relay may sleep.
func (r *relay[Tx]) round(ctx context.Context) (time.Duration, error) {
	// The timeout ends the wait for a database that has vanished without closing its connections.
	timeout := 2*r.opts.SendTimeout + 2*time.Minute
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if !time.Now().Before(r.nextBeat) {
		if err := r.rebalance(reading); err != nil {
			return 0, err
		}
	}
	if r.slots.Load() == 0 {
		return r.opts.PollInterval, nil
	}
	if !time.Now().Before(r.nextFree) {
		r.nextFree = time.Now().Add(r.opts.CleanInterval)
		if err := r.freeKeys(reading); err != nil {
			return 0, err
		}
	}
	batch, next, err := r.fetch(reading)
	if err != nil || len(batch) == 0 {
		return next, err
	}

	finishing, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	outage := r.send(finishing, batch)
	if err := r.settle(finishing, batch); err != nil {
		return 0, err
	}
	return 0, outage
}
