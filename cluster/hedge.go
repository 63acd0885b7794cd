package cluster

import (
	"context"
	"time"
)

// JetStream never answers a request that was made while it had no leader, so a request must soon be
// repeated. A slow JetStream answers late, so the earlier requests must stay open meanwhile.

const (
	// answerLimit is the minimum timeout of each attempt.
	answerLimit = 20 * time.Second
	// paceTTL is how long a round-trip measurement stays valid.
	paceTTL = 2 * time.Minute
)

// hedgedRequest is a request that may be made several times.
type hedgedRequest[T any] struct {
	every, limit time.Duration // retry interval and total timeout, for fast disks
	disks        *slowDisks
	syncs        time.Duration // sequential syncs that one request needs
	request      func(context.Context) (T, error)
	discard      func(T) // cleans up late results; may be nil
}

// do repeats the request at an interval, and returns the first answer with its round trip. After
// the limit it returns context.DeadlineExceeded. Slow disks extend the interval and the limit. The
// extension is rechecked while waiting, because a hung disk looks merely slow at first.
func (in hedgedRequest[T]) do(ctx context.Context) (result T, took time.Duration, err error) {
	type answer struct {
		result T
		took   time.Duration
		err    error
	}
	answers, over := make(chan answer), make(chan struct{})
	defer close(over)
	slow := in.disks.times(in.syncs)
	for sent := time.Duration(0); sent*(in.every+slow) < in.limit+3*slow; sent++ {
		open := max(answerLimit, in.limit+3*slow)
		go func() {
			ctx, cancel := context.WithTimeout(ctx, open)
			defer cancel()
			began := time.Now()
			result, err := in.request(ctx)
			select {
			case answers <- answer{result, time.Since(began), err}:
			case <-over:
				if err == nil && in.discard != nil {
					in.discard(result)
				}
			}
		}()
		for due := time.Now().Add(in.every); time.Until(due)+slow > 0; {
			select {
			case a := <-answers:
				return a.result, a.took, a.err
			case <-time.After(min(time.Until(due)+slow, beatEvery)):
			}
			slow = min(slow, in.disks.times(in.syncs))
		}
	}
	return result, 0, context.DeadlineExceeded
}

// query sends a read-only JetStream request with hedging.
func query[T any](ctx context.Context, disks *slowDisks, request func(context.Context) (T, error)) (T, error) {
	result, _, err := hedgedRequest[T]{
		every: apiRetryInterval, limit: apiTimeout, disks: disks, syncs: syncsPerQuery, request: request,
	}.do(ctx)
	return result, err
}

// pace tracks how long JetStream recently took to create a consumer. That takes a few syncs on
// several servers, so it tells how slow the cluster is.
type pace struct {
	roundTrip time.Duration
	measured  time.Time
	timeouts  int // consecutive timeouts since the last response
}

func (p *pace) note(roundTrip time.Duration) { *p = pace{roundTrip: roundTrip, measured: time.Now()} }

// times returns a multiple of the round-trip time, limited to a range.
func (p *pace) times(factor, least, most time.Duration) time.Duration {
	if time.Since(p.measured) > paceTTL {
		return least
	}
	return min(max(factor*p.roundTrip, least), most)
}

// waits returns the retry interval and total timeout for creating a consumer. Both grow with each
// timeout. Retries are faster while a member is missing, because JetStream may have routed the
// request to that member.
func (p *pace) waits(missesMember bool) (every, limit time.Duration) {
	limit = min(apiTimeout<<min(p.timeouts, 2), answerLimit)
	least := max(2*apiRetryInterval, limit/8)
	if missesMember && p.timeouts == 0 {
		least = beatEvery
	}
	return p.times(2, least, answerLimit/2), limit
}
