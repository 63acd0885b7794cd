package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"runtime"

	"golang.org/x/crypto/bcrypt"

	"github.com/polylog-broker/polylog/gateway/config"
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

// Users holds the users of the settings file. It is immutable, and safe for concurrent use.
type Users struct {
	// Near reports whether an address other than the loopback counts as this machine. It may be nil,
	// and is set before the first login.
	Near func(remote net.Addr) bool

	byName map[string]*user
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
func New(list []config.User) *Users {
	us := &Users{byName: map[string]*user{}, hashing: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))}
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
