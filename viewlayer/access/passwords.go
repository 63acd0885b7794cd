package access

import (
	"bytes"
	"maps"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

// A new password ends no connection, as in RabbitMQ and Kafka. The table remembers when it saw the
// change, so that the operator can be warned of older connections.

// usersBefore returns the existing users that the events will change. The caller holds t.mu.
func (t *Table) usersBefore(events []logstore.Event) (before []*User) {
	for _, e := range events {
		if name, is := strings.CutPrefix(e.Key, userPrefix); is {
			if u := t.user(t.rows, name); u != nil {
				before = append(before, u)
			}
		}
	}
	return before
}

// notePasswords compares the result of usersBefore with the users now. The caller holds t.mu.
func (t *Table) notePasswords(before []*User) {
	for _, old := range before {
		switch u := t.user(t.rows, old.Name); {
		case u == nil:
			delete(t.passwordChanges, old.Name)
		case u.hasLostPasswordOf(old):
			if t.passwordChanges == nil {
				t.passwordChanges = map[string]time.Time{}
			}
			t.passwordChanges[old.Name] = t.opts.Now()
		}
	}
}

// hasLostPasswordOf reports whether a hash or verifier of an earlier version is gone. A login adds
// verifiers, and so does not count.
func (u *User) hasLostPasswordOf(old *User) bool {
	for m, v := range old.Verifiers {
		if !v.Derived && !bytes.Equal(v.StoredKey, u.Verifiers[m].StoredKey) {
			return true
		}
	}
	return old.Hash != "" && old.Hash != u.Hash
}

// PasswordChanges returns when this process saw each user's last password change.
func (t *Table) PasswordChanges() (changes map[string]time.Time) {
	t.read(func(*rows) { changes = maps.Clone(t.passwordChanges) })
	return changes
}
