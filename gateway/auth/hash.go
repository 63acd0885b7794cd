package auth

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"sync"
)

// errLeft means that the client disconnected while its login waited.
var errLeft = errors.New("the client disconnected before its password was checked")

type digest = [sha256.Size]byte

// wrongMax is how many wrong passwords are remembered for each user.
const wrongMax = 16

// verdicts caches the results of password hashes, each of which takes about 50 ms of CPU. Devices
// that reconnect together after a restart then need only one hash, whether their password is
// correct or outdated.
type verdicts struct {
	mu    sync.Mutex
	right digest
	wrong [wrongMax]digest
	next  int // index of the oldest entry in wrong
}

func (v *verdicts) find(d digest) (right, found bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	right = subtle.ConstantTimeCompare(d[:], v.right[:]) == 1
	found = right
	for _, w := range v.wrong {
		found = subtle.ConstantTimeCompare(d[:], w[:]) == 1 || found
	}
	return right, found
}

func (v *verdicts) add(d digest, right bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if right {
		v.right = d
	} else {
		v.wrong[v.next], v.next = d, (v.next+1)%wrongMax
	}
}

// checkHash compares a password with the hash of a user of the settings file.
func (us *Users) checkHash(u *user, name, password string, present func() bool) error {
	d := us.digest(name + "\x00" + password) // include the name, because the decoy stands for many names
	return us.checkSlowly(u, d, present, func() bool { return us.compare([]byte(u.PasswordHash), []byte(password)) == nil })
}

// checkSlowly calls matches, unless the result for this digest is cached. Only one login per user
// waits for a CPU, so that one user's logins cannot block another's.
func (us *Users) checkSlowly(u *user, d digest, present, matches func() bool) error {
	right, found := u.verdicts.find(d)
	if !found {
		waited := acquire(u.turn)
		defer func() { <-u.turn }()
		if right, found = u.verdicts.find(d); !found {
			waited = acquire(us.hashing) || waited
			defer func() { <-us.hashing }()
			if waited && !present() {
				return errLeft
			}
			right = matches() && u != us.decoy
			u.verdicts.add(d, right)
		}
	}
	if !right {
		return ErrCredentials
	}
	return nil
}

// acquire acquires a semaphore, and reports whether it had to wait.
func acquire(places chan<- struct{}) (waited bool) {
	select {
	case places <- struct{}{}:
		return false
	default:
		places <- struct{}{}
		return true
	}
}
