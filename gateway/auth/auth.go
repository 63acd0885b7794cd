package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"runtime"
	"slices"

	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// ErrCredentials means that the user does not exist or that the password is wrong. It does not
// reveal which.
var ErrCredentials = access.ErrCredentials

// LoopbackError means that the password is correct, but the user may log in only from this machine.
type LoopbackError struct{ User string }

func (e *LoopbackError) Error() string {
	return fmt.Sprintf("user '%s' can only connect via localhost", e.User)
}

// VhostUnknownError means that there is no such vhost.
type VhostUnknownError struct{ Vhost string }

func (e *VhostUnknownError) Error() string { return fmt.Sprintf("vhost %s not found", e.Vhost) }

// VhostRefusedError means that the user may not open the vhost.
type VhostRefusedError struct{ User, Vhost string }

func (e *VhostRefusedError) Error() string {
	return fmt.Sprintf("access to vhost '%s' refused for user '%s'", e.Vhost, e.User)
}

// Users holds the users of the settings file. It is immutable, and safe for concurrent use.
type Users struct {
	// Near reports whether an address other than the loopback counts as this machine. It may be nil,
	// and is set before the first login.
	Near func(remote net.Addr) bool

	byName map[string]*user
	vhosts []string
	decoy  *user // checked in place of unknown users, so that their login takes equally long

	key     [32]byte      // random key for password digests, which are meaningless outside this process
	hashing chan struct{} // semaphore that limits concurrent hashing
	compare func(hash, password []byte) error
}

type user struct {
	config.User
	digest   digest // digest of the password, if the configuration has it in plain text
	verdicts verdicts
	turn     chan struct{} // semaphore that allows one login of this user at a time to compute a hash
}

// New returns the users of a configuration.
func New(list []config.User, vhosts []string) *Users {
	us := &Users{byName: map[string]*user{}, vhosts: vhosts, hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
	rand.Read(us.key[:]) // crypto/rand does not fail
	us.decoy, us.compare = &user{turn: make(chan struct{}, 1)}, bcrypt.CompareHashAndPassword
	for _, u := range list {
		us.byName[u.Name] = &user{User: u, digest: us.digest(u.Password), turn: make(chan struct{}, 1)}
		if u.PasswordHash != "" && us.decoy.PasswordHash == "" {
			us.decoy.PasswordHash = u.PasswordHash
		}
	}
	if us.decoy.PasswordHash == "" {
		rand.Read(us.decoy.digest[:])
	}
	return us
}

// digest gives all passwords the same length, so that a comparison does not reveal how much of one
// is correct.
func (us *Users) digest(password string) (d digest) {
	m := hmac.New(sha256.New, us.key[:])
	m.Write([]byte(password)) // writing to a hash never fails
	m.Sum(d[:0])
	return d
}

// Login checks a user's password and whether the user may connect from the remote address. The
// error is ErrCredentials or a *LoopbackError.
func (us *Users) Login(name, password string, remote net.Addr) error {
	return us.LoginWhile(name, password, remote, func() bool { return true })
}

// LoginWhile is Login for a client that may disconnect. If the login had to wait for other hashes
// and present returns false, it fails without computing one.
func (us *Users) LoginWhile(name, password string, remote net.Addr, present func() bool) error {
	if err := us.checkPassword(name, password, present); err != nil {
		return err
	}
	if us.byName[name].LoopbackOnly && !stream.IsLocal(remote, us.Near) {
		return &LoopbackError{name}
	}
	return nil
}

func (us *Users) checkPassword(name, password string, present func() bool) error {
	u, known := us.byName[name]
	if !known {
		u = us.decoy
	}
	if u.PasswordHash != "" {
		return us.checkHash(u, name, password, present)
	}
	if d := us.digest(password); subtle.ConstantTimeCompare(d[:], u.digest[:]) != 1 || !known {
		return ErrCredentials
	}
	return nil
}

// Password returns a user's password, for a challenge that the client answers without sending it.
// It reports false if there is no such user, or the configuration has only a hash.
func (us *Users) Password(name string) (string, bool) {
	if u := us.byName[name]; u != nil && u.PasswordHash == "" {
		return u.Password, true
	}
	return "", false
}

// OpenVhost checks that the vhost exists and that the user, who has logged in, may open it. The
// error is a *VhostUnknownError or a *VhostRefusedError.
func (us *Users) OpenVhost(name, vhost string) error {
	if !slices.Contains(us.vhosts, vhost) {
		return &VhostUnknownError{vhost}
	}
	u, known := us.byName[name]
	if !known || !slices.Contains(u.Vhosts, vhost) && !slices.Contains(u.Vhosts, config.AnyVhost) {
		return &VhostRefusedError{name, vhost}
	}
	return nil
}
