// Package logtest connects several stores through an in-memory replicated log, to emulate a cluster
// in tests. A test can delay or disconnect one store or all of them.
package logtest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// Order is a logstore.Sequencer: a list of proposals that the attached stores follow. Its methods
// may be called from any goroutine.
type Order struct {
	// HasOlder makes the stores believe that a node with revision.Oldest follows the log.
	HasOlder atomic.Bool

	logstore.WithoutPeers
	*log
	stores []*logstore.Store
	held   bool     // nothing is delivered
	down   error    // why proposals are refused
	late   bool     // delay the next proposal
	aside  [][]byte // proposals that wait for Arrive
}

// log is the state shared by every node's Order. Its lock also guards the Orders' fields.
type log struct {
	mu        sync.Mutex
	proposals [][]byte
	changed   chan struct{} // closed and replaced when something changes
}

// New returns an empty order, which is available.
func New() *Order { return &Order{log: &log{changed: make(chan struct{})}} }

// Node returns another node's handle to the same log. Hold, Cut and the like affect only the stores
// that are attached to the Order on which they are called.
func (o *Order) Node() *Order { return &Order{log: o.log} }

var errCut = errors.New("simulated quorum loss")

// Cut simulates quorum loss. It rejects new proposals and calls Store.Interrupt.
func (o *Order) Cut() {
	var stores []*logstore.Store
	cause := &logstore.UnavailableError{Err: errCut}
	o.change(func() { o.down, stores = cause, o.stores })
	for _, s := range stores {
		s.Interrupt(cause)
	}
}

// Isolate refuses new proposals with an error and delivers nothing more. Unlike Cut, it does not
// interrupt pending commits.
func (o *Order) Isolate(err error) { o.change(func() { o.down, o.held = err, true }) }

// Hold delivers nothing more, but still takes proposals.
func (o *Order) Hold() { o.change(func() { o.held = true }) }

// Release ends a Hold and leaves a Cut in place: a node still applies what was ordered before it
// lost its majority.
func (o *Order) Release() { o.change(func() { o.held = false }) }

// Mend undoes Cut, Isolate and Hold.
func (o *Order) Mend() { o.change(func() { o.down, o.held = nil, false }) }

// Delay keeps the next proposal out of the log until Arrive.
func (o *Order) Delay() { o.change(func() { o.late = true }) }

// Delayed returns how many proposals wait for Arrive.
func (o *Order) Delayed() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.aside)
}

// Arrive appends the delayed proposals to the log.
func (o *Order) Arrive() {
	o.change(func() { o.proposals, o.aside = append(o.proposals, o.aside...), nil })
}

func (l *log) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	close(l.changed)
	l.changed = make(chan struct{})
}

// Len returns how many proposals the log has.
func (o *Order) Len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.proposals)
}

// Attach implements logstore.Sequencer.
func (o *Order) Attach(s *logstore.Store) error {
	o.change(func() { o.stores = append(o.stores, s) })
	return nil
}

// Available implements logstore.Sequencer.
func (o *Order) Available() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.down
}

// Propose implements logstore.Sequencer.
func (o *Order) Propose(_ context.Context, p []byte) (err error) {
	o.change(func() {
		switch err = o.down; {
		case err != nil:
		case o.late:
			o.aside, o.late = append(o.aside, slices.Clone(p)), false
		default:
			o.proposals = append(o.proposals, slices.Clone(p))
		}
	})
	return err
}

// Follow implements logstore.Sequencer.
func (o *Order) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	for i := int(after); ; {
		o.mu.Lock()
		list, changed := o.proposals, o.changed
		if o.held {
			list = nil
		}
		o.mu.Unlock()
		for ; i < len(list); i++ {
			if err := deliver(uint64(i+1), slices.Clone(list[i])); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// LowestRevision implements logstore.Sequencer.
func (o *Order) LowestRevision() int {
	if o.HasOlder.Load() {
		return revision.Oldest
	}
	return revision.Latest
}

// Admit implements logstore.Sequencer with the disk alarms of the attached stores.
func (o *Order) Admit(_ context.Context, _ int, moves bool) (err error) {
	o.mu.Lock()
	stores := o.stores
	o.mu.Unlock()
	for _, s := range stores {
		freeSpace := s.FreeSpace()
		err = cmp.Or(err, freeSpace.Refusal("log", moves))
	}
	return err
}
