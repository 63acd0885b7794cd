package extauth

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	requestsMax = 32
	// laneMax limits concurrent logins, and separately rechecks. Neither can then starve the other,
	// and clients that have logged in finish connecting before further ones begin.
	laneMax = 24
	// queueTimeMax bounds the wait behind other requests while the backend keeps answering.
	queueTimeMax = 30 * time.Second
	// failureShownFor is how long a failure is reported if no later request has succeeded, and
	// failureShownMin how long if only requests of other kinds have.
	failureShownFor, failureShownMin = 10 * time.Minute, 30 * time.Second
)

var errBusy = errors.New("too many requests are waiting for an answer")

// lane is a semaphore for concurrent requests.
type lane chan struct{}

// limiter bounds the requests to one backend, and records their failures.
type limiter struct {
	Backend
	timeout               time.Duration
	all, logins, rechecks lane

	mu       sync.Mutex
	answered time.Time
	failures map[string]failure // by kind of request, because each can have its own URL
}

type failure struct {
	err error
	at  time.Time
}

func newLimiter(b Backend, timeout time.Duration) *limiter {
	return &limiter{
		Backend: b, timeout: timeout, failures: map[string]failure{},
		all: make(lane, requestsMax), logins: make(lane, laneMax), rechecks: make(lane, laneMax),
	}
}

// call runs a request once it has a slot in each lane.
func (l *limiter) call(ctx context.Context, kind string, request func(context.Context) error, lanes ...lane) error {
	for _, lane := range lanes {
		if !l.enter(ctx, lane) {
			return l.record(kind, errBusy)
		}
		defer func() { <-lane }()
	}
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	err := request(ctx)
	if isOutage(err) && ctx.Err() != nil {
		err = fmt.Errorf("no answer within %v (logins.timeout): %w", l.timeout, err)
	}
	return l.record(kind, err)
}

// enter waits for a slot. It gives up early if the backend has stopped answering.
func (l *limiter) enter(ctx context.Context, lane lane) bool {
	ctx, cancel := context.WithTimeout(ctx, queueTimeMax)
	defer cancel()
	// The check runs on a timer, because leaving the select would lose the position in the queue.
	var check func()
	check = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if ctx.Err() != nil || time.Since(l.answered) >= l.timeout {
			cancel()
		} else {
			time.AfterFunc(l.timeout, check)
		}
	}
	defer time.AfterFunc(l.timeout, check).Stop()
	select {
	case lane <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func isOutage(err error) bool { return err != nil && !errors.As(err, new(*Refusal)) }

// record notes the outcome of a request, and returns its error.
func (l *limiter) record(kind string, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isOutage(err) {
		err = fmt.Errorf("logins.%s: %w", l.Name(), err)
		l.failures[kind] = failure{err, time.Now()}
	} else {
		l.answered = time.Now()
		delete(l.failures, kind)
	}
	if refusal, ok := errors.AsType[*Refusal](err); ok && refusal.IsSuspect {
		l.failures[kind] = failure{fmt.Errorf("logins.%s: %w, which denies new requests at once and earlier ones after logins.recheck", l.Name(), err), l.answered}
	}
	return err
}

// failure returns the error of a kind of request whose last attempt has failed, or nil.
func (l *limiter) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(l.failures)) {
		if f := l.failures[kind]; time.Since(f.at) < failureShownMin || time.Since(f.at) < failureShownFor && !l.answered.After(f.at) {
			return f.err
		}
	}
	return nil
}
