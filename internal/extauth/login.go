package extauth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// cachedLogin is a backend's decision on some credentials.
type cachedLogin struct {
	user    User
	refusal *Refusal
	expires time.Time
}

// TakesCertificates reports whether LoginByCertificate has a backend. The service may be nil.
func (s *Service) TakesCertificates() bool {
	return s != nil && slices.ContainsFunc(s.backends, func(b *limiter) bool { return b.Features().Certificates })
}

// LoginByCertificate is Login for the name in a verified certificate.
func (s *Service) LoginByCertificate(c Credentials) (User, error) {
	return s.login(c, func(f Features) bool { return f.Certificates })
}

// Login checks credentials with each backend in turn. The error is a *Refusal, or else an outage.
// An outage ends the search, because the name may belong to the backend that has failed.
func (s *Service) Login(c Credentials, isToken bool) (User, error) {
	return s.login(c, func(f Features) bool { return !isToken || f.Tokens })
}

func (s *Service) login(c Credentials, isFit func(Features) bool) (User, error) {
	var reasons []string
	for _, b := range s.backends {
		if !isFit(b.Features()) {
			continue
		}
		result, err := s.loginAt(b, c)
		if err != nil || result.refusal == nil {
			return result.user, err
		}
		reasons = append(reasons, "logins."+b.Name()+": "+result.refusal.Reason)
		if result.refusal.IsFinal {
			return User{}, &Refusal{Reason: strings.Join(reasons, "; "), IsFinal: true}
		}
	}
	return User{}, &Refusal{Reason: strings.Join(reasons, "; ")}
}

func (s *Service) loginAt(b *limiter, c Credentials) (cachedLogin, error) {
	if !b.Features().Clients { // many devices with an old password then count only once towards a lockout
		c.Vhost, c.ClientID = "", ""
	}
	mac := hmac.New(sha256.New, s.key)
	fmt.Fprintf(mac, "%s %q", b.Name(), c)
	digest := string(mac.Sum(nil))
	result, err, _ := s.checking.Do(digest, func() (any, error) {
		s.mu.Lock()
		result := s.logins[digest]
		s.mu.Unlock()
		if time.Now().Before(result.expires) {
			return result, nil
		}
		result, err := s.requestLogin(b, c)
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil && len(s.logins) < cachedMax {
			s.logins[digest] = result
		}
		return result, err
	})
	return result.(cachedLogin), err
}

func (s *Service) requestLogin(b *limiter, c Credentials) (result cachedLogin, err error) {
	var began time.Time
	err = b.call(context.Background(), "login", func(ctx context.Context) (err error) {
		began = time.Now()
		result.user, err = b.Login(ctx, c)
		return err
	}, b.logins, b.all)
	if errors.As(err, &result.refusal) {
		result.expires = time.Now().Add(s.denyFor())
		return result, nil
	} else if err != nil {
		return cachedLogin{}, err
	}
	result.user.Backend, result.expires = b.Name(), began.Add(s.allowFor())
	if f := b.Features(); f.Admission && !f.Resources { // the login has answered the only question
		s.Account(&result.user, "", "", "").store(&entry{Answer: Answer{Allowed: true, Roles: result.user.Roles}, at: began})
	}
	return result, nil
}
