package authbackend

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/go-ldap/ldap/v3"
)

const (
	// The pause after a rejected bind grows quickly. Active Directory usually locks an account after
	// five or ten failures, and forgets them after 30 minutes without one.
	bindPauseMin, bindPauseFactor, bindPauseMax = 30 * time.Second, 8, 32 * time.Minute
	// bindTrustedFor is how long binds may run concurrently after one has succeeded.
	bindTrustedFor = time.Second
)

// bindSecret is the content and the modification time of the password file. A change to either ends
// the backoff.
type bindSecret struct {
	password string
	modified int64
}

// bindGuard keeps a wrong password from locking the service account.
type bindGuard struct {
	turn chan struct{} // semaphore that allows one bind at a time while the password may be wrong

	mu       sync.Mutex
	secret   bindSecret // the secret of the last bind that the directory accepted or rejected
	at       time.Time
	rejected error
	pause    time.Duration
}

// state returns the last rejection during a pause.
func (g *bindGuard) state(secret bindSecret) (isTrusted bool, _ error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if secret == g.secret && time.Since(g.at) < g.pause {
		return false, g.rejected
	}
	return secret == g.secret && time.Since(g.at) < bindTrustedFor, nil
}

// try calls bind unless the password was rejected recently.
func (g *bindGuard) try(ctx context.Context, secret bindSecret, bind func() error) error {
	select {
	case g.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	isTrusted, err := g.state(secret)
	if isTrusted {
		<-g.turn
	} else {
		defer func() { <-g.turn }()
	}
	if err != nil {
		return err
	}
	return g.record(secret, bind())
}

func (g *bindGuard) record(secret bindSecret, err error) error {
	isRejected := ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultConstraintViolation)
	isWrong := isRejected && isWrongPassword(err)
	if err = explain("binding as bind_dn", err); err != nil && !isRejected {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !isRejected || secret != g.secret {
		g.pause = 0
	}
	if isRejected {
		if isWrong { // the attempts of all nodes count towards one lockout
			g.pause = bindPauseMax
		} else if time.Since(g.at) >= g.pause { // concurrent rejections count once
			g.pause = min(max(g.pause*bindPauseFactor, bindPauseMin), bindPauseMax)
		}
		err = fmt.Errorf("%w; to avoid a lockout, the next attempt waits %v or until bind_password_file is saved again", err, g.pause)
	}
	g.secret, g.at, g.rejected = secret, time.Now(), err
	return err
}
