package access

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// Limits of a user's row.
const (
	tagsMax = 32
	hashMax = 1024
)

// User is somebody who may log in. Its slices and maps must not be changed.
type User struct {
	Name string   `json:"-"`
	Tags []string `json:"tags,omitempty"`
	// Hash is the password's hash in the form of its source, and Algorithm is RabbitMQ's name for that
	// form. gateway/auth reads them. A user without a hash or verifier needs a certificate.
	Hash      string                 `json:"hash,omitempty"`
	Algorithm string                 `json:"algorithm,omitempty"`
	Verifiers map[Mechanism]Verifier `json:"verifiers,omitempty"`
	// Serial distinguishes the user from earlier ones of the same name. The table sets it to the
	// version that creates the user. It is 0 for users from before revision 4, and for those
	// outside the log.
	Serial uint64 `json:"serial,omitempty"`
	// Fixed marks a user of the settings file. The table does not know its password.
	Fixed bool `json:"-"`

	raw []byte // the value in the log; nil for other users
}

// isReserved reports whether a name is unavailable for stored users.
func isReserved(name string) bool {
	return name == AnonymousName || name == Everyone || strings.HasPrefix(name, TokenPrefix)
}

// Check validates the user. The error is an *InvalidError.
func (u *User) Check() error {
	if err := checkName("user", u.Name); err != nil {
		return err
	}
	switch {
	case isReserved(u.Name):
		return invalid("the name %s is reserved: no user may be called %s or %s, or begin with %s",
			quote(u.Name), AnonymousName, Everyone, TokenPrefix)
	case len(u.Tags) > tagsMax:
		return invalid("the user has %d tags, at most %d are allowed", len(u.Tags), tagsMax)
	case len(u.Hash) > hashMax || len(u.Algorithm) > nameMax:
		return invalid("the password's hash or the name of its algorithm is too long")
	}
	for _, tag := range u.Tags {
		if err := checkName("tag", tag); err != nil {
			return err
		}
	}
	for m, v := range u.Verifiers {
		if err := v.check(m); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) user(r *rows, name string) *User {
	if u := t.fixed.users[name]; u != nil {
		return u
	}
	if t.isBuiltIn(r, name) {
		return t.opts.Guest
	}
	u, _ := r.users.Get(name)
	return u
}

// isBuiltIn reports whether the name is the built-in guest's, and the log has not replaced it.
func (t *Table) isBuiltIn(r *rows, name string) bool {
	return name == GuestName && t.opts.Guest != nil && !r.guestReplaced
}

// WithoutGuest returns the operation that keeps a new log from having the built-in guest.
func WithoutGuest() logstore.Op { return logstore.Put(guestKey, encode(true)) }

// User returns a user of the settings file or of the log.
func (t *Table) User(name string) (u User, found bool) {
	t.read(func(r *rows) {
		if known := t.user(r, name); known != nil {
			u, found = *known, true
		}
	})
	return u, found
}

// Users returns all users, by name.
func (t *Table) Users() (users []User) {
	t.read(func(r *rows) {
		names := slices.AppendSeq(append(r.users.Keys(), GuestName), maps.Keys(t.fixed.users))
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if u := t.user(r, name); u != nil {
				users = append(users, *u)
			}
		}
	})
	return users
}

// Decoy returns the user whose password is checked in place of an unknown user's, so that the time
// of a refusal reveals nothing. The same number picks the same user. It reports false if the number
// picks a user of the settings file.
func (t *Table) Decoy(number uint64) (u User, found bool) {
	t.read(func(r *rows) {
		if t.isBuiltIn(r, GuestName) && r.users.Len() == 0 {
			u, found = *t.opts.Guest, true
		} else if n := r.users.Len() + len(t.fixed.users); n > 0 {
			if _, picked, ok := r.users.GetAt(int(number % uint64(n))); ok {
				u, found = *picked, true
			}
		}
	})
	return u, found
}

// SetUser creates or changes a user. It calls change with a copy of the user, or with one that has
// only a name, perhaps more than once. The function must not call the table.
func (t *Table) SetUser(ctx context.Context, by, name string, change func(u *User, exists bool) error) (created bool, err error) {
	err = t.change(ctx, by, func(e *edit) (err error) {
		created, err = e.setUser(name, change)
		return err
	})
	return created, err
}

func (e *edit) setUser(name string, change func(u *User, exists bool) error) (created bool, err error) {
	old, u := e.t.user(e.rows, name), User{}
	if old != nil {
		u = *old
		u.Tags, u.Verifiers = slices.Clone(u.Tags), maps.Clone(u.Verifiers)
	}
	u.Name = name
	if err := change(&u, old != nil); err != nil {
		return false, err
	}
	u.Serial = e.serialOf(old)
	switch {
	case old != nil && bytes.Equal(encode(old), encode(u)):
		return false, nil
	case old != nil && old.Fixed:
		return false, &FixedError{"user", name, e.t.opts.File}
	}
	if err := cmp.Or(u.Check(), e.keepAdministrator(old, &u)); err != nil {
		return false, err
	}
	e.replaceGuest(name)
	e.put(userPrefix+name, u)
	switch {
	case old == nil:
		e.say("user.create", "", name, "created the user %s with the tags %q", quote(name), u.Tags)
	case old.Hash != u.Hash || !bytes.Equal(encode(old.Verifiers), encode(u.Verifiers)):
		e.say("user.password", "", name, "changed the password of the user %s, who has the tags %q", quote(name), u.Tags)
	default:
		e.say("user.configure", "", name, "gave the user %s the tags %q", quote(name), u.Tags)
	}
	return old == nil, nil
}

// replaceGuest copies the built-in guest and its rights to the log, if a change concerns that user.
// The rest of the change then applies as to any other user.
func (e *edit) replaceGuest(name string) {
	if name != GuestName || e.values[guestKey] != nil || e.rows.guestReplaced {
		return
	}
	e.put(guestKey, true)
	if !e.t.isBuiltIn(e.rows, name) {
		return
	}
	e.put(userPrefix+name, e.t.opts.Guest)
	for _, vhost := range e.t.vhostNames(e.rows) {
		e.put(rowKey(permissionPrefix, name, vhost), everything(name, vhost))
	}
}

// DeleteUser deletes a user with its permissions, key rules and write rights. As in Kafka, its
// other ACLs stay.
func (t *Table) DeleteUser(ctx context.Context, by, name string) error {
	return t.change(ctx, by, func(e *edit) error {
		switch u := t.user(e.rows, name); {
		case u == nil:
			return &NotFoundError{"user", name}
		case u.Fixed:
			return &FixedError{"user", name, t.opts.File}
		}
		if err := e.keepAdministrator(t.user(e.rows, name), nil); err != nil {
			return err
		}
		if name == GuestName {
			e.put(guestKey, true)
		}
		e.remove(userPrefix + name)
		for _, g := range e.rows.held[name] {
			e.removeGrants(g, func(row grant) bool { a, isACL := row.(*aclRow); return !isACL || a.OfUser })
		}
		e.say("user.delete", "", name, "deleted the user %s", quote(name))
		return nil
	})
}

// SetVerifiers replaces a user's verifiers of some mechanisms, and creates the user if need be. A
// nil verifier deletes one; the error is a *NotFoundError if there is none.
//
// A new verifier also replaces the hash and the verifiers that were derived from it, because they
// belong to the former password. A deletion leaves them, except that the hash is deleted with the
// last verifier: the next login would derive the verifiers again.
func (t *Table) SetVerifiers(ctx context.Context, by, name string, verifiers map[Mechanism]*Verifier) error {
	_, err := t.SetUser(ctx, by, name, func(u *User, _ bool) error {
		if u.Fixed {
			return &FixedError{"user", name, t.opts.File}
		}
		isNewPassword := false
		for m, v := range verifiers {
			if _, had := u.Verifiers[m]; v == nil && !had {
				return &NotFoundError{string(m) + " credential of the user", name}
			}
			isNewPassword = isNewPassword || v != nil
		}
		kept := map[Mechanism]Verifier{}
		for m, v := range u.Verifiers {
			if _, named := verifiers[m]; !named && !(v.Derived && isNewPassword) {
				kept[m] = v
			}
		}
		for m, v := range verifiers {
			if v != nil {
				kept[m] = *v
			}
		}
		u.Verifiers = kept
		if isNewPassword || len(kept) == 0 {
			u.Hash, u.Algorithm = "", ""
		}
		return nil
	})
	return err
}

// CanAddVerifiers reports whether AddVerifiers would store something for a user that User returned.
func (t *Table) CanAddVerifiers(u User) bool {
	return u.raw != nil && u.Hash != "" && len(u.Verifiers) == 0
}

// AddVerifiers stores the verifiers that a login has derived from the user's password, on the
// condition that the user is still as User returned it.
func (t *Table) AddVerifiers(ctx context.Context, u User, verifiers map[Mechanism]Verifier) error {
	key := userPrefix + u.Name
	u.Verifiers = verifiers
	_, err := t.opts.Store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(key, u.raw)}, Do: []logstore.Op{logstore.Put(key, encode(u))},
		Wait: logstore.Relaxed, // the next login derives them again
	})
	return err
}
