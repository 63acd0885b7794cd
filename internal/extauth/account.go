package extauth

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	// retryAfter is how long an account's requests fail at once after a failure. A client's request
	// that names many resources then waits for one timeout only.
	retryAfter = time.Second
	// pendingMax bounds an account's questions that wait for Run.
	pendingMax = 256
)

// Account holds a backend's answers about one subject. The subject's connections, sessions and
// links on a node share it. Its methods may be called from any goroutine.
type Account struct {
	accountKey
	service    *Service
	generation atomic.Uint64
	isMixed    atomic.Bool
	requests   singleflight.Group
	// recent has the last entries that were found, so that a steady client needs no lock.
	recent [3]atomic.Pointer[entry]

	// Service.mu guards these fields.
	used, due    time.Time
	isRechecking bool

	mu            sync.Mutex
	reads, writes answers // separate, so that a publisher's keys never displace a subscription
	pending       map[Question]bool
	isAsking      bool // Run is processing the pending questions
	failure       failure
	doubted       map[Question]time.Time // the first suspect refusal since the last answer
	watchers      map[*func()]bool
	// hasPolledReaders means that a read permission that was not used recently has no consumer left.
	hasPolledReaders bool
}

// Generation returns a number that rises whenever an answer changes, or a pending one arrives.
func (a *Account) Generation() uint64 { return a.generation.Load() }

// IsMixed reports whether a recheck has renewed only some of the answers so far.
func (a *Account) IsMixed() bool { return a.isMixed.Load() }

// Known returns the cached answer to a question, or nil if it is older than the given time. It does
// not allocate.
func (a *Account) Known(q Question, since time.Time) *Answer {
	if e := a.find(q); e != nil && !e.at.Before(since) {
		return &e.Answer
	}
	return nil
}

func (a *Account) find(q Question) *entry {
	recent := &a.recent[0]
	if q.Resource == Topic {
		recent = &a.recent[1]
	} else if q.Permission == Write {
		recent = &a.recent[2]
	}
	if e := recent.Load(); e != nil && e.question == q {
		return e
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.answersFor(q).byQuestion[q]
	if e != nil {
		e.isUsed = true
	}
	recent.Store(e)
	return e
}

func (a *Account) answersFor(q Question) *answers {
	if q.Permission == Write || q.Permission == Configure {
		return &a.writes
	}
	return &a.reads
}

// Ask returns the answer to a question. It waits for the backend, unless the cache has an allow no
// older than the given time, or a recent denial.
func (a *Account) Ask(q Question, since time.Time) (*Answer, error) {
	if e := a.find(q); e != nil && !e.at.Before(since) && (e.Allowed || time.Since(e.at) < a.service.denyFor()) {
		return &e.Answer, nil
	}
	a.mu.Lock()
	last := a.failure
	a.mu.Unlock()
	if time.Since(last.at) < retryAfter {
		return nil, last.err
	}
	answer, err := a.request(context.Background(), q.clone())
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.failure = failure{err, time.Now()}
	}
	return answer, err
}

// clone copies the names, which may point into a connection's buffer.
func (q Question) clone() Question {
	return Question{strings.Clone(q.Permission), strings.Clone(q.Resource), strings.Clone(q.Name), strings.Clone(q.Key)}
}

func (a *Account) request(ctx context.Context, q Question) (*Answer, error) {
	answer, err, _ := a.requests.Do(fmt.Sprintf("%q", q), func() (any, error) {
		e := &entry{question: q}
		err := a.backend.call(ctx, q.Resource, func(ctx context.Context) (err error) {
			e.at = time.Now()
			e.Answer, err = a.backend.Ask(ctx, a.subject, q)
			return err
		}, a.backend.all)
		if refusal, ok := errors.AsType[*Refusal](err); ok {
			if refusal.IsSuspect && a.doubts(q) {
				return nil, errors.New(refusal.Reason)
			}
			e.Answer, err = Answer{Reason: refusal.Reason}, nil
		}
		if err == nil {
			a.store(e)
		}
		return &e.Answer, err
	})
	if err != nil {
		return nil, err
	}
	return answer.(*Answer), nil
}

// doubts reports whether to treat a suspect refusal as an outage, such as a proxy's during a
// deployment. It does so for one recheck interval, if the refusal would revoke an allow or skip a
// delivery.
func (a *Account) doubts(q Question) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if old := a.answersFor(q).byQuestion[q]; !a.pending[q] && (old == nil || !old.Allowed) {
		return false
	}
	if a.doubted == nil {
		a.doubted = map[Question]time.Time{}
	}
	if a.doubted[q].IsZero() {
		a.doubted[q] = time.Now()
	}
	return time.Since(a.doubted[q]) < a.service.recheck
}

func (a *Account) store(e *entry) {
	a.change(func() bool {
		set, wasPending := a.answersFor(e.question), a.pending[e.question]
		delete(a.pending, e.question)
		delete(a.doubted, e.question)
		old := set.byQuestion[e.question]
		if old != nil && old.at.After(e.at) { // a login has stored a newer answer than this recheck's
			return wasPending
		}
		// A reader may have cached a decision that is evicted here, and would never be rechecked.
		lostReads := set.put(e) && set == &a.reads
		return wasPending || lostReads || old != nil && (old.Allowed != e.Allowed || !slices.Equal(old.Roles, e.Roles))
	})
}

// change runs edit under the lock. If edit returns true, it notifies the watchers.
func (a *Account) change(edit func() bool) {
	var watchers []*func()
	a.mu.Lock()
	for i := range a.recent {
		a.recent[i].Store(nil)
	}
	if edit() {
		a.generation.Add(1)
		watchers = slices.Collect(maps.Keys(a.watchers))
	}
	a.mu.Unlock()
	for _, changed := range watchers {
		(*changed)()
	}
}

// AskSoon requests an answer without waiting for it. The watchers are notified when it arrives.
func (a *Account) AskSoon(q Question) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		a.pending = map[Question]bool{}
	}
	if !a.pending[q] && len(a.pending) < pendingMax {
		a.pending[q.clone()] = true
	}
	if a.isAsking {
		return
	}
	a.isAsking = true
	s := a.service
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking = append(s.asking, a)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// askPending requests the pending answers. It retries for as long as the account is watched.
func (a *Account) askPending(ctx context.Context) {
	for failed := false; ctx.Err() == nil; {
		q, found := a.nextPending(failed)
		if !found {
			return
		}
		_, err := a.request(ctx, q)
		if failed = err != nil; failed {
			select {
			case <-time.After(retryAfter):
			case <-ctx.Done():
			}
		}
	}
}

func (a *Account) nextPending(failed bool) (_ Question, found bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !failed || len(a.watchers) > 0 {
		for q := range a.pending {
			return q, true
		}
	}
	a.isAsking = false
	return Question{}, false
}

// recheck requests the account's answers again, and returns the pause until the next recheck.
func (a *Account) recheck(ctx context.Context) time.Duration {
	pause := a.service.refreshAfter()
	if !a.repeat(ctx, Question{}) { // keep all answers during an outage
		return pause / 10
	}
	a.isMixed.Store(true)
	defer a.isMixed.Store(false)
	var questions []Question
	a.change(func() bool {
		a.writes.forgetIdle()
		lostReads := a.hasPolledReaders && a.reads.forgetIdle()
		maps.DeleteFunc(a.doubted, func(q Question, _ time.Time) bool { return !a.pending[q] && a.answersFor(q).byQuestion[q] == nil })
		questions = slices.AppendSeq(slices.Collect(maps.Keys(a.reads.byQuestion)), maps.Keys(a.writes.byQuestion))
		return lostReads
	})
	if !a.repeat(ctx, slices.DeleteFunc(questions, func(q Question) bool { return q == Question{} })...) {
		pause /= 2
	}
	// Notified watchers check their consumers and subscriptions, which marks those answers as used.
	a.change(func() bool {
		a.hasPolledReaders = len(a.reads.byQuestion) > idleNamesMax
		return a.hasPolledReaders
	})
	return pause
}

// repeat requests some answers concurrently, and reports whether all have arrived.
func (a *Account) repeat(ctx context.Context, questions ...Question) bool {
	var failed atomic.Bool
	var running sync.WaitGroup
	for _, q := range questions {
		a.backend.rechecks <- struct{}{} // requests end with ctx, which frees their slots
		running.Go(func() {
			defer func() { <-a.backend.rechecks }()
			if _, err := a.request(ctx, q); err != nil {
				failed.Store(true)
			}
		})
	}
	running.Wait()
	return !failed.Load()
}

// Watch calls changed whenever Generation rises, and keeps the account until stop is called.
func (a *Account) Watch(changed func()) (stop func()) {
	s := a.service
	a.mu.Lock()
	defer a.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.watchers == nil {
		a.watchers = map[*func()]bool{}
	}
	a.watchers[&changed], s.watched[a] = true, true
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(a.watchers, &changed)
		if len(a.watchers) == 0 {
			delete(s.watched, a)
			a.used = time.Now()
		}
	}
}
