package logstore

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// followAhead and followBytes limit the number and total size of delivered proposals that are
	// waiting to be applied.
	followAhead = 4096
	followBytes = 32 << 20
	// largeProposal is the size above which proposals are sent one at a time, and their buffers are
	// not pooled.
	largeProposal = 1 << 20
	// followRetry is how long to wait before following again after the sequencer has failed.
	followRetry = 100 * time.Millisecond
)

// follower applies transactions in the order chosen by a Sequencer. Each proposal includes its
// conditions, which every store evaluates with the same result.
type follower struct {
	s      *Store
	seq    Sequencer
	writer uint64
	cancel context.CancelFunc
	ctx    context.Context
	done   chan struct{}
	large  chan struct{} // holds a token while a large proposal is being sent

	mu        sync.Mutex
	freeSpace sync.Cond // signalled when ahead and bytes decrease
	ahead     int
	bytes     int
	number    uint64
	waiting   map[uint64]*request // by proposal number
	delivered uint64              // the last sequence number
	stopped   bool
}

func newFollower(s *Store, seq Sequencer) *follower {
	var w [8]byte
	rand.Read(w[:]) // crypto/rand does not fail
	f := &follower{
		s: s, seq: seq, writer: binary.LittleEndian.Uint64(w[:]), done: make(chan struct{}),
		waiting: map[uint64]*request{}, delivered: s.st.Seq, large: make(chan struct{}, 1),
	}
	f.freeSpace.L = &f.mu
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

func (f *follower) start() { go f.run() }

func (f *follower) run() {
	defer close(f.done)
	defer f.abandon()
	for f.ctx.Err() == nil {
		f.mu.Lock()
		after := f.delivered
		f.mu.Unlock()
		err := f.seq.Follow(f.ctx, after, f.deliver)
		if f.ctx.Err() != nil || f.s.Failure() != nil {
			return
		}
		f.s.opts.log.Warnf("following the replicated log after entry %d: %v; trying again", after, err)
		select {
		case <-f.ctx.Done():
		case <-time.After(followRetry):
		}
	}
}

func (f *follower) stop() {
	f.cancel()
	f.mu.Lock()
	f.stopped = true
	f.freeSpace.Broadcast()
	f.mu.Unlock()
	<-f.done
}

// abandon fails all commits that are still waiting for their proposals to be delivered.
func (f *follower) abandon() {
	err := f.s.Failure()
	if err == nil {
		err = &UnknownOutcomeError{ErrClosed}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stopped = true
	for n, r := range f.waiting {
		delete(f.waiting, n)
		r.fail(err)
	}
}

// propose sends a transaction to the sequencer and waits until it is applied locally. Before
// waiting out an outage it calls leaveWide, so that other wide transactions (see wide.go) fail
// instead of queuing behind this one.
func (f *follower) propose(ctx context.Context, r *request, leaveWide func()) (Result, error) {
	if r.txn.OnOutage != nil && r.outage == nil {
		r.outage = make(chan error, 1)
	}
	f.mu.Lock()
	if f.stopped {
		f.mu.Unlock()
		r.free()
		if err := f.s.Failure(); err != nil {
			return Result{}, err
		}
		return Result{}, ErrClosed
	}
	f.number++
	id := ProposalID{f.writer, f.number}
	f.waiting[id.Number] = r
	f.mu.Unlock()
	if err := f.send(ctx, id, r); err != nil && f.forget(id.Number) {
		return Result{}, err
	}
	if err := r.awaitApplied(ctx, leaveWide); err != nil {
		if f.forget(id.Number) {
			return Result{}, &UnknownOutcomeError{err}
		}
		<-r.answer // the proposal is already being applied
	}
	res, err := r.res, r.err
	r.free()
	return res, err
}

// awaitApplied waits for the answer to a proposal, or returns why the committer stopped waiting.
func (r *request) awaitApplied(ctx context.Context, leaveWide func()) (cause error) {
	var giveUp <-chan struct{}
	for outage := r.outage; ; outage = nil {
		select {
		case <-r.answer:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-giveUp:
			return cause
		case cause = <-outage:
			leaveWide()
			giveUp = r.txn.OnOutage(cause)
		}
	}
}

// send encodes a proposal and hands it to the sequencer. Large proposals are sent one at a time,
// because each would otherwise hold a copy of its messages while it waits for a busy sequencer.
func (f *follower) send(ctx context.Context, id ProposalID, r *request) error {
	if r.size > largeProposal {
		select {
		case f.large <- struct{}{}:
			defer func() { <-f.large }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	r.txn.mayStage = true
	buf := proposalBuffers.Get().(*[]byte)
	*buf = encodeProposal((*buf)[:0], id, &r.txn)
	err := f.seq.Propose(ctx, *buf)
	if cap(*buf) <= largeProposal {
		proposalBuffers.Put(buf)
	}
	return err
}

var proposalBuffers = sync.Pool{New: func() any { return new([]byte) }}

// interrupt fails pending commits with an *UnknownOutcomeError. Unless all is set, Patient commits
// keep waiting, and commits with OnOutage are only notified.
func (f *follower) interrupt(err error, all bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n, r := range f.waiting {
		if !all && r.txn.OnOutage != nil {
			select {
			case r.outage <- err:
			default: // the committer was already notified
			}
		} else if all || !r.txn.Patient {
			delete(f.waiting, n)
			r.fail(&UnknownOutcomeError{err})
		}
	}
}

// forget stops tracking a proposal, and reports whether it was still awaiting delivery.
func (f *follower) forget(number uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, was := f.waiting[number]
	delete(f.waiting, number)
	return was
}

// deliver passes the next proposal from the sequencer to the ordering goroutine.
func (f *follower) deliver(seq uint64, p []byte) error {
	if seq <= f.delivered {
		return fmt.Errorf("the replicated log delivered entry %d out of order, after entry %d", seq, f.delivered)
	}
	id, t, err := decodeStaged(p, f.seq.Staged())
	var limit *LimitError
	var invalid *InvalidError
	var size int
	if err == nil {
		size, err = t.validate()
	}
	switch {
	case errors.As(err, &limit) || errors.As(err, &invalid) || errors.Is(err, errBadProposal):
		// Skipping the proposal is safe, because every node rejects it for the same reason.
		f.s.opts.log.Warnf("skipping invalid proposal %d: %v", seq, err)
		f.mu.Lock()
		f.delivered = seq
		f.mu.Unlock()
		return nil
	case err != nil:
		return fmt.Errorf("proposal %d: %w", seq, err)
	}
	f.mu.Lock()
	for !f.stopped && (f.ahead >= followAhead || f.bytes > 0 && f.bytes+len(p) > followBytes) {
		f.freeSpace.Wait()
	}
	if f.stopped {
		f.mu.Unlock()
		return ErrClosed
	}
	r := f.s.submitQueue.request(t)
	r.size, r.seq = size, seq
	r.delivered = func() { f.applied(len(p)) }
	r.txn.Wait = Relaxed // nobody waits for it
	if id.Writer == f.writer {
		if r.forward = f.waiting[id.Number]; r.forward != nil {
			r.txn.Wait = r.forward.txn.Wait
			delete(f.waiting, id.Number)
		}
	}
	f.ahead++
	f.bytes += len(p)
	f.delivered = seq
	f.mu.Unlock()
	if err := f.s.submitQueue.put(r); err != nil {
		r.fail(err)
		return err
	}
	return nil
}

func (f *follower) applied(bytes int) {
	f.mu.Lock()
	f.ahead--
	f.bytes -= bytes
	f.freeSpace.Signal()
	f.mu.Unlock()
}
