package auth

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/gateway/transport/certs"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

type Tokens interface {
	// Verify returns the name in a token, without access.TokenPrefix, and what the token grants. Its
	// error is logged, and must not quote the token.
	Verify(token string) (name string, grants *access.Token, err error)
}

const (
	// cachedUsersMax limits the number of stored users whose password checks are cached.
	cachedUsersMax = 1 << 15
	// verifiersLimit is how long a login waits until its verifiers are stored.
	verifiersLimit = time.Second
)

var (
	errNoTokens    = errors.New("token authentication is not configured (see the setting oauth.issuer)")
	errCertificate = errors.New("the name in the certificate does not match any user")
)

// Logins authenticates the users of the settings file and the users stored in the log. It
// implements access.Logins.
type Logins struct {
	// Tokens may be nil. It is set before the first login.
	Tokens Tokens

	file     *Users
	table    *access.Table
	deriving chan struct{} // semaphore that allows one login at a time to derive verifiers

	bySubject  bool // a certificate names its user by the whole subject
	localUsers bool // oauth.local_users
	// loopbackOnly has the sorted names of the stored users that the replaced broker kept local.
	loopbackOnly []string

	mu      sync.Mutex
	cached  map[string]*user // stored users whose hash is slow to check
	derived map[derivation]access.Verifier
}

var _ access.Logins = (*Logins)(nil)

// Table implements access.Logins.
func (l *Logins) Table() *access.Table { return l.table }

// Anonymous implements access.Logins.
func (l *Logins) Anonymous(c access.Client) access.Identity {
	return access.Identity{Name: access.AnonymousName, Anonymous: true, Host: hostOf(c), Protocol: c.Protocol}
}

func hostOf(c access.Client) string {
	if a, isTCP := c.Remote.(*net.TCPAddr); isTCP {
		return a.IP.String()
	}
	return ""
}

// Password implements access.Logins.
func (l *Logins) Password(name, password string, c access.Client) (access.Identity, error) {
	u, known := l.table.User(name)
	if l.table.Backends() != nil && !c.LocalOnly && u.AcceptsTokens() {
		return l.tokenOrExternal(name, password, c)
	}
	if l.Tokens != nil && looksLikeToken(password) {
		id, err := l.token(password, c)
		if err == nil || l.checkPassword(name, u, known, password, c) != nil {
			return id, l.logged(name, c, err)
		}
	}
	err := l.checkPassword(name, u, known, password, c)
	if errors.Is(err, ErrCredentials) && l.table.CatchUp(context.Background()) {
		before := fingerprint(u)
		if u, known = l.table.User(name); fingerprint(u) != before {
			err = l.checkPassword(name, u, known, password, c)
		}
	}
	if err != nil {
		return access.Identity{}, l.logged(name, c, err)
	}
	return l.admit(name, c)
}

// looksLikeToken reports whether a password has the form of a JSON Web Token: three parts, of which
// the first is a JSON object in base64. White space may stand before and within the object.
func looksLikeToken(password string) bool {
	if strings.Count(password, ".") != 2 {
		return false
	}
	encoded, _, _ := strings.Cut(password, ".")
	header, _ := base64.RawURLEncoding.DecodeString(encoded) // the part that was decoded before an error is enough
	return bytes.HasPrefix(bytes.TrimSpace(header), []byte("{"))
}

// fingerprint returns a text that changes with a user's password.
func fingerprint(u access.User) string {
	return u.Hash + string(u.Verifiers[access.SCRAMSHA256].StoredKey) + string(u.Verifiers[access.SCRAMSHA512].StoredKey)
}

// checkPassword checks the password of u, or a decoy's if the user is unknown.
func (l *Logins) checkPassword(name string, u access.User, known bool, password string, c access.Client) error {
	present := c.Present
	if present == nil {
		present = func() bool { return true }
	}
	// A known user's login picks a decoy too, so that it takes the same time.
	d := l.file.digest(name)
	decoy, inLog := l.table.Decoy(binary.BigEndian.Uint64(d[:]))
	switch {
	case known && u.Fixed:
		return l.file.checkPassword(name, password, present)
	case !known && !inLog:
		// The name may be that of the built-in guest, which has been deleted.
		return cmp.Or(l.file.checkPassword(name, password, present), ErrCredentials)
	case !known:
		u = decoy
	}
	s := secretOf(u)
	switch {
	case s.slow:
		cache := l.file.decoy
		if known {
			cache = l.cacheOf(name)
		}
		// The fingerprint is part of the digest, so a new password invalidates the cached results for the
		// old one.
		d = l.file.digest(name + "\x00" + cmp.Or(u.Hash, fingerprint(u)) + "\x00" + password)
		if err := l.file.checkSlowly(cache, d, present, func() bool { return s.matches(password) }); err != nil {
			return err
		}
	case !s.matches(password) || !known:
		return ErrCredentials
	}
	if password == "" { // as in RabbitMQ, also if somebody imported the hash of an empty password
		return ErrCredentials
	}
	l.addVerifiers(u, password)
	return nil
}

func (l *Logins) cacheOf(name string) *user {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cached[name] == nil {
		if len(l.cached) >= cachedUsersMax {
			clear(l.cached)
		}
		l.cached[strings.Clone(name)] = &user{turn: make(chan struct{}, 1)}
	}
	return l.cached[name]
}

// addVerifiers derives SCRAM verifiers for a user with an imported hash. When many such users
// reconnect at once, most are skipped until their next login, so that no login waits.
func (l *Logins) addVerifiers(u access.User, password string) {
	if !l.table.CanAddVerifiers(u) {
		return
	}
	select {
	case l.deriving <- struct{}{}:
		defer func() { <-l.deriving }()
	default:
		return
	}
	verifiers := deriveVerifiers(password) // on a busy machine, this step alone may exceed the limit
	ctx, cancel := context.WithTimeout(context.Background(), verifiersLimit)
	defer cancel()
	_ = l.table.AddVerifiers(ctx, u, verifiers) // the next login tries again
}

// Token implements access.Logins.
func (l *Logins) Token(token string, c access.Client) (access.Identity, error) {
	id, err := l.token(token, c)
	return id, l.logged("a token", c, err)
}

func (l *Logins) token(token string, c access.Client) (access.Identity, error) {
	if l.Tokens == nil {
		return access.Identity{}, errNoTokens
	}
	name, grants, err := l.Tokens.Verify(token)
	if err != nil {
		return access.Identity{}, err
	}
	return access.Identity{Name: l.nameOfToken(name), Host: hostOf(c), Protocol: c.Protocol, Token: grants}, nil
}

func (l *Logins) nameOfToken(name string) string {
	if l.localUsers {
		if u, known := l.findUser(name); known && u.AcceptsTokens() {
			return name
		}
	}
	return access.TokenPrefix + name
}

// Certificate implements access.Logins.
func (l *Logins) Certificate(name string, c access.Client) (access.Identity, error) {
	spellings := []string{name}
	if l.bySubject { // a common name may look like a subject, and is still only text
		spellings = certs.Spellings(name)
	}
	for _, spelled := range spellings {
		if _, known := l.findUser(spelled); known {
			return l.admit(spelled, c)
		}
	}
	if l.table.Backends().TakesCertificates() {
		id, err := l.externalCertificate(name, c)
		if err != nil {
			err = fmt.Errorf("the certificate of %.200q: %w", name, err)
		}
		return id, l.logged(name, c, err)
	}
	return access.Identity{}, l.logged(name, c, fmt.Errorf("%w: %.200q", errCertificate, name))
}

// findUser looks up a user, including one that another node has just created.
func (l *Logins) findUser(name string) (access.User, bool) {
	u, known := l.table.User(name)
	if !known && l.table.CatchUp(context.Background()) {
		return l.table.User(name)
	}
	return u, known
}

// admit returns the identity of an authenticated user, if the user may connect from that address.
func (l *Logins) admit(name string, c access.Client) (access.Identity, error) {
	id := access.Identity{Name: strings.Clone(name), Host: hostOf(c), Protocol: c.Protocol, LoopbackOnly: name == access.GuestName}
	near := l.file.Near
	if u, _ := l.table.User(name); u.Fixed {
		id.LoopbackOnly = l.file.byName[name].LoopbackOnly
	} else if _, found := slices.BinarySearch(l.loopbackOnly, name); found {
		id.LoopbackOnly, near = true, nil
	}
	if id.LoopbackOnly && !stream.IsLocal(c.Remote, near) {
		return access.Identity{}, l.logged(name, c, &LoopbackError{name})
	}
	return id, nil
}

// logged logs a refused login, and returns its error.
func (l *Logins) logged(name string, c access.Client, err error) error {
	if err != nil {
		l.table.LogRefusedIdentity(access.Identity{Name: name, Host: hostOf(c), Protocol: c.Protocol}, err)
	}
	return err
}
