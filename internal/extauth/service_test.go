package extauth

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const timeout = 5 * time.Second

// slowBackend takes 50 ms. It knows the password "right", and allows everything.
type slowBackend struct {
	name                         string
	hangs, failsReads, isCrowded atomic.Bool
	requests, running            atomic.Int64
}

func (b *slowBackend) Name() string     { return b.name }
func (*slowBackend) Features() Features { return Features{Admission: true, Resources: true} }

func (b *slowBackend) Ask(ctx context.Context, _ Subject, q Question) (Answer, error) {
	b.requests.Add(1)
	if b.running.Add(1) > requestsMax {
		b.isCrowded.Store(true)
	}
	defer b.running.Add(-1)
	if b.hangs.Load() {
		<-ctx.Done()
		return Answer{Allowed: true}, ctx.Err()
	}
	time.Sleep(50 * time.Millisecond)
	if b.failsReads.Load() && q.Permission == Read {
		return Answer{}, errors.New("failed")
	}
	return Answer{Allowed: true}, nil
}

func (b *slowBackend) Login(ctx context.Context, c Credentials) (User, error) {
	_, err := b.Ask(ctx, Subject{}, Question{})
	if err == nil && c.Password != "right" {
		err = &Refusal{IsFinal: c.Name == "known"}
	}
	return User{Name: c.Name}, err
}

func inParallel(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

func TestDecisionsAreSharedAndCachedButOutagesAreNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(slowBackend)
		s := New(10*time.Minute, timeout, b)
		for i, step := range []struct {
			after    time.Duration
			hangs    bool
			password string
			requests int64
		}{
			{0, true, "right", 1}, {0, false, "right", 1}, {0, false, "wrong", 1},
			{4 * time.Second, false, "wrong", 0}, {2 * time.Second, false, "wrong", 1},
			{50 * time.Second, false, "right", 0}, {5 * time.Second, true, "right", 1},
		} {
			time.Sleep(step.after)
			b.hangs.Store(step.hangs)
			inParallel(10, func(int) {
				_, err := s.Login(Credentials{Name: "ann", Password: step.password}, false)
				if isOutage(err) != step.hangs || (err == nil) != (step.password == "right" && !step.hangs) {
					t.Errorf("step %d: %v", i, err)
				}
			})
			if n := b.requests.Swap(0); n != step.requests || (s.Failures() != nil) != step.hangs {
				t.Errorf("step %d: %d requests, failures %v", i, n, s.Failures())
			}
		}
	})
}

func TestOnlyUnknownNamesReachTheNextBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := &slowBackend{name: "first"}, new(slowBackend)
		s := New(time.Minute, timeout, first, second)
		for name, want := range map[string]int64{"known": 0, "unknown": 1, "in an outage": 0} {
			first.hangs.Store(name == "in an outage")
			if _, err := s.Login(Credentials{Name: name}, false); err == nil || second.requests.Swap(0) != want {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestACrowdWaitsOnlyWhileTheBackendAnswers(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b, began := new(slowBackend), time.Now()
			b.hangs.Store(hangs)
			s := New(10*time.Minute, timeout, b)
			inParallel(3000, func(i int) {
				u, err := s.Login(Credentials{Name: fmt.Sprint(i), Password: "right"}, false)
				if err == nil {
					_, err = s.Account(&u, "/", "", "").Ask(Question{}, s.FreshSince())
				}
				if (err != nil) != hangs {
					t.Errorf("hangs %v: %v", hangs, err)
				}
			})
			if took := time.Since(began); b.isCrowded.Load() || took > 2*timeout {
				t.Errorf("hangs %v: took %v, too many at once: %v", hangs, took, b.isCrowded.Load())
			}
		})
	}
}

func TestAccountsAreBoundedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(10*time.Minute, timeout, new(slowBackend))
		go s.Run(t.Context())
		u, err := s.Login(Credentials{Name: "ann", Password: "right"}, false)
		a, subscription := s.Account(&u, "/", "", ""), Question{Read, Queue, "q", ""}
		told := make(chan bool, 1)
		stop := a.Watch(func() { told <- true })
		a.AskSoon(subscription)
		<-told
		for i := range 100 {
			_, failure := a.Ask(Question{Write, Topic, fmt.Sprint(i), strings.Repeat("k", 60000)}, time.Time{})
			err = errors.Join(err, failure)
		}
		if err != nil || a.writes.bytes > answerBytesMax || a.Known(subscription, time.Time{}) == nil {
			t.Errorf("%v; %d bytes; the subscription has %v", err, a.writes.bytes, a.Known(subscription, time.Time{}))
		}
		time.Sleep(allowFor)
		if a.Known(subscription, s.FreshSince()) != nil {
			t.Error("a new connection gets an old answer")
		}
		stop()
		time.Sleep(2 * idleFor)
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.accounts)+len(s.watched)+len(s.logins) > 0 {
			t.Error("an idle user is remembered")
		}
	})
}

func TestARecheckIsConcurrentAndForgetsWhatNothingUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reads, recheck = 400, 10 * time.Second
		b := new(slowBackend)
		s := New(recheck, timeout, b)
		go s.Run(t.Context())
		a, key := s.Account(&User{}, "/", "", ""), func(i int) Question { return Question{Write, Topic, "x", fmt.Sprint(i)} }
		inParallel(reads, func(i int) {
			a.Ask(Question{Read, Queue, fmt.Sprint(i), ""}, time.Time{})
			a.Ask(key(i), time.Time{})
		})
		exchange, consumed := Question{Write, Exchange, "x", ""}, Question{Read, Queue, "0", ""}
		a.Ask(exchange, time.Time{})
		defer a.Watch(func() { a.Known(consumed, time.Time{}) })()
		b.failsReads.Store(true) // which must not keep the writes from being rechecked
		a.Known(key(0), time.Time{})
		b.requests.Store(0)
		time.Sleep(recheck / 2)
		if n := b.requests.Load(); n != reads+3 {
			t.Errorf("%d requests, want the reads, the admission, the exchange and the key that is in use", n)
		}
		time.Sleep(recheck)
		a.mu.Lock()
		defer a.mu.Unlock()
		if reads := a.reads.byQuestion; len(reads) != 2 || reads[consumed] == nil {
			t.Errorf("%d reads are left, want the admission and the consumer's", len(reads))
		}
	})
}
