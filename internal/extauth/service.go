package extauth

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
)

const (
	// These are how long a cached allow and a cached denial apply to new connections.
	allowFor, denyFor = time.Minute, 5 * time.Second
	// idleFor is how long an account is kept after its last use.
	idleFor = 2 * time.Minute
	// cachedMax bounds the cached logins, and the accounts that nothing watches.
	cachedMax = 1 << 16
)

// Service is a node's access to its backends. Its methods may be called from any goroutine.
type Service struct {
	backends []*limiter
	recheck  time.Duration
	key      []byte // of the digests of credentials; it never leaves the process
	checking singleflight.Group
	wake     chan struct{}

	mu       sync.Mutex // locked after Account.mu
	logins   map[string]cachedLogin
	accounts map[accountKey]*Account
	watched  map[*Account]bool
	asking   []*Account // accounts with new questions for Run
}

type accountKey struct {
	backend *limiter
	subject Subject
}

// New returns a service that tries the backends in order. While Run is running, a permission that a
// backend withdraws is gone within recheck.
func New(recheck, timeout time.Duration, backends ...Backend) *Service {
	s := &Service{
		recheck: recheck, key: []byte(rand.Text()), wake: make(chan struct{}, 1),
		logins: map[string]cachedLogin{}, accounts: map[accountKey]*Account{}, watched: map[*Account]bool{},
	}
	for _, b := range backends {
		s.backends = append(s.backends, newLimiter(b, timeout))
	}
	return s
}

// Authorizes says for the name of each backend whether it grants permissions.
func (s *Service) Authorizes() map[string]bool {
	all := map[string]bool{}
	for _, b := range s.backends {
		all[b.Name()] = b.Features().Roles || b.Features().Resources
	}
	return all
}

// Features returns those of a user's backend, and false if this node lacks that backend. The
// service may be nil.
func (s *Service) Features(u *User) (_ Features, configured bool) {
	if b := s.backendOf(u); b != nil {
		return b.Features(), true
	}
	return Features{}, false
}

func (s *Service) backendOf(u *User) *limiter {
	if s == nil {
		return nil
	}
	if i := slices.IndexFunc(s.backends, func(b *limiter) bool { return b.Name() == u.Backend }); i >= 0 {
		return s.backends[i]
	}
	return nil
}

// Failures returns an error for each backend that is failing, or else one if rechecks are late.
func (s *Service) Failures() (all []error) {
	for _, b := range s.backends {
		if err := b.failure(); err != nil {
			all = append(all, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.watched {
		if all == nil && a.isRechecking && time.Since(a.due) > s.refreshAfter() {
			return []error{errors.New("the rechecks take longer than logins.recheck allows")}
		}
	}
	return all
}

// refreshAfter is the age at which an answer is requested again. The other half of the interval is
// left for the requests.
func (s *Service) refreshAfter() time.Duration { return s.recheck / 2 }

func (s *Service) allowFor() time.Duration { return min(allowFor, s.refreshAfter()) }
func (s *Service) denyFor() time.Duration  { return min(denyFor, s.refreshAfter()) }

// FreshSince returns the time of the oldest answer that a new connection may use.
func (s *Service) FreshSince() time.Time { return time.Now().Add(-s.allowFor()) }

// Account returns the account of a user, or nil if the backend only checks passwords. The service
// may be nil.
func (s *Service) Account(u *User, vhost, clientID, host string) *Account {
	b := s.backendOf(u)
	if b == nil || !b.Features().Admission {
		return nil
	}
	key := accountKey{b, Subject{Name: u.Name, Alias: u.Alias, ID: u.ID, Tags: strings.Join(u.Tags, " ")}}
	if b.Features().Resources {
		key.subject.Vhost, key.subject.ClientID, key.subject.Host = vhost, clientID, host
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.accounts[key]
	if a == nil {
		s.makeSpace()
		a = &Account{accountKey: key, service: s, due: time.Now().Add(s.refreshAfter())}
		s.accounts[key] = a
	}
	a.used = time.Now()
	return a
}

// makeSpace evicts an arbitrary idle account if there are too many. The caller holds s.mu.
func (s *Service) makeSpace() {
	for key, a := range s.accounts {
		if len(s.accounts) < cachedMax+len(s.watched) {
			return
		}
		if !s.watched[a] {
			delete(s.accounts, key)
		}
	}
}

// Run makes the requests that no caller waits for, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	tick := time.NewTicker(min(s.recheck/10, 5*time.Second))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.mu.Lock()
			for _, a := range s.asking {
				workers.Go(func() { a.askPending(ctx) })
			}
			s.asking = nil
			s.mu.Unlock()
		case <-tick.C:
			for _, a := range s.sweep() {
				workers.Go(func() { s.recheckAccount(ctx, a) })
			}
		}
	}
}

// sweep evicts expired entries, and returns the accounts that are due for a recheck.
func (s *Service) sweep() (due []*Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.logins, func(_ string, l cachedLogin) bool { return now.After(l.expires) })
	maps.DeleteFunc(s.accounts, func(_ accountKey, a *Account) bool { return !s.watched[a] && now.Sub(a.used) > idleFor })
	add := func(a *Account) {
		if !a.isRechecking && !now.Before(a.due) {
			a.isRechecking, due = true, append(due, a)
		}
	}
	for _, a := range s.accounts {
		add(a)
	}
	for a := range s.watched { // makeSpace may have removed one just before it was watched
		add(a)
	}
	return due
}

func (s *Service) recheckAccount(ctx context.Context, a *Account) {
	began := time.Now()
	next := began.Add(a.recheck(ctx))
	s.mu.Lock()
	defer s.mu.Unlock()
	a.due, a.isRechecking = next, false
}
