package logstore

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
)

// request is a Commit in progress. Requests are pooled, and ownership returns to the committer with
// the result.
type request struct {
	pool *sync.Pool // the pool that free returns the request to
	txn  Txn        // a copy, so that the caller's Txn does not escape to the heap
	size int        // upper bound of the entry's bytes
	// seq is the sequence number assigned by the Sequencer, or 0 without one.
	seq uint64
	// awaits is the transaction for which WhenDurable waits, or 0.
	awaits uint64
	// forward is the local request that is waiting for this delivered proposal. It is nil for
	// another node's proposal.
	forward   *request
	delivered func()      // frees a follower slot; nil unless delivered by the Sequencer
	forceSync bool        // complete only after all earlier entries are synced
	staging   *staging    // set only by Stage
	report    func(error) // receives the result if no committer waits; see waiterFor
	// outage tells a committer with Txn.OnOutage that quorum is lost. A pooled request keeps it.
	outage chan error

	res    Result
	err    error
	answer chan struct{} // signals completion; buffered
	taken  atomic.Uint32 // requestWaiting, requestTaken or requestWithdrawn
}

const (
	requestWaiting   = iota // waiting in the submit queue
	requestTaken            // claimed by the ordering goroutine, which will complete it
	requestWithdrawn        // cancelled, because the committer's context ended first
)

// request takes a request from the pool and initializes it for t.
func (in *submitQueue) request(t Txn) *request {
	r := in.pool.Get().(*request)
	r.txn, r.size, r.seq, r.awaits = t, 0, 0, 0
	r.forward, r.delivered, r.forceSync, r.staging = nil, nil, false, nil
	r.res, r.err = Result{}, nil
	if len(r.outage) > 0 { // the last committer got its answer first
		<-r.outage
	}
	r.taken.Store(requestWaiting)
	return r
}

// free returns a completed request to the pool. Requests whose committer stopped waiting are never
// reused.
func (r *request) free() {
	r.txn, r.forward, r.delivered, r.staging, r.report = Txn{}, nil, nil, nil, nil
	r.pool.Put(r)
}

// finish passes the result to the waiting committer, if any.
func (r *request) finish() {
	if r.report != nil {
		r.report(r.err)
		r.free()
		return
	}
	if r.delivered == nil {
		r.answer <- struct{}{}
		return
	}
	if f := r.forward; f != nil {
		f.res, f.err = r.res, r.err
		f.answer <- struct{}{}
	}
	r.free()
}

func finishAll(rs []*request) {
	for _, r := range rs {
		r.finish()
	}
}

func (r *request) fail(err error) {
	r.err = err
	r.finish()
}

// freesSpace reports whether the transaction adds no records or shards, is Bookkeeping, or is a
// small FreesSpace write. A full disk accepts such transactions, because they lead to freed space.
func (r *request) freesSpace() bool {
	if r.txn.Bookkeeping || r.txn.FreesSpace && r.size <= freesSpaceMax {
		return true
	}
	for i := range r.txn.Do {
		if k := r.txn.change(i).Kind; k == machine.OpAppend || k == machine.OpCreateShard {
			return false
		}
	}
	return true
}

// submitQueue is the queue of requests from committers to the ordering goroutine. Its lock is held
// only briefly.
type submitQueue struct {
	mu      sync.Mutex
	waiting []*request
	closed  error         // returned by put after close
	kick    chan struct{} // wakes the ordering goroutine; buffered
	// pool holds requests that are not in use. Each store has a pool of its own, because a test may
	// open a store in a bubble of testing/synctest, and the channels of a bubble must not be used
	// outside.
	pool sync.Pool
}

func newSubmitQueue() *submitQueue {
	in := &submitQueue{kick: make(chan struct{}, 1)}
	in.pool.New = func() any { return &request{pool: &in.pool, answer: make(chan struct{}, 1)} }
	return in
}

// put enqueues a request. It fails if the submit queue is closed.
func (in *submitQueue) put(r *request) error {
	in.mu.Lock()
	if in.closed != nil {
		err := in.closed
		in.mu.Unlock()
		return err
	}
	in.waiting = append(in.waiting, r)
	first := len(in.waiting) == 1
	in.mu.Unlock()
	if first {
		in.wake()
	}
	return nil
}

func (in *submitQueue) wake() {
	select {
	case in.kick <- struct{}{}:
	default:
	}
}

// take dequeues all waiting requests. The empty slice spare becomes the new queue.
func (in *submitQueue) take(spare []*request) []*request {
	in.mu.Lock()
	rs := in.waiting
	in.waiting = spare
	in.mu.Unlock()
	return rs
}

// close makes put return err from now on.
func (in *submitQueue) close(err error) {
	in.mu.Lock()
	if in.closed == nil {
		in.closed = err
	}
	in.mu.Unlock()
	in.wake()
}

func (in *submitQueue) isDrained() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.closed != nil && len(in.waiting) == 0
}

// await waits for the request's result and frees the request. On cancellation it calls settled,
// which must block until the ordering goroutine has stopped using the caller's memory.
func (r *request) await(ctx context.Context, settled func()) (Result, error) {
	done := ctx.Done()
	if done == nil {
		<-r.answer
	} else {
		select {
		case <-r.answer:
		case <-done:
			if r.taken.CompareAndSwap(requestWaiting, requestWithdrawn) {
				return Result{}, ctx.Err() // the transaction will never be applied
			}
			settled()
			select {
			case <-r.answer: // completed concurrently with the cancellation
			default:
				return Result{}, &UnknownOutcomeError{ctx.Err()}
			}
		}
	}
	res, err := r.res, r.err
	r.free()
	return res, err
}
