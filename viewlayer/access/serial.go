package access

import (
	"github.com/polylog-broker/polylog/internal/extauth"
)

// A name can be given again after its user was deleted. The former user's MQTT sessions and open
// connections must not pass to the new user. User.Serial distinguishes the two.

// serialOf returns the serial of a user that the change stores. A new user has no old row.
func (e *edit) serialOf(old *User) uint64 {
	if old != nil {
		return old.Serial
	}
	return parseVersion(e.rows.version) + 1
}

// userOf returns the user who has an identity's name now. It reports false for anonymous clients,
// external users, and tokens that stand for no user.
func (t *Table) userOf(r *rows, id *Identity) (u *User, isUser bool) {
	if id.Anonymous || id.Kind() == ExternalIdentity || id.isOnlyToken() {
		return nil, false
	}
	return t.user(r, id.Name), true
}

// withSerial returns the identity of a fresh login with the serial of its user.
func (t *Table) withSerial(id Identity) Identity {
	t.read(func(r *rows) {
		if u, _ := t.userOf(r, &id); u != nil {
			id.Serial = u.Serial
		} else if t.needsStoredUser(&id) {
			id.Serial, _ = t.oldestSerial(r, &id)
		}
	})
	return id
}

// needsStoredUser reports whether an identity's backend checks only passwords. The stored user is
// then its account in the broker, and the identity has that user's serial.
func (t *Table) needsStoredUser(id *Identity) bool {
	if id.Kind() != ExternalIdentity {
		return false
	}
	features, configured := t.opts.Backends.Features(&id.External.User)
	return configured && !features.Roles && !features.Resources
}

func (t *Table) oldestSerial(r *rows, id *Identity) (serial uint64, found bool) {
	for _, u := range t.storedUsersOf(r, id) {
		if !found || u.Serial < serial {
			serial, found = u.Serial, true
		}
	}
	return serial, found
}

// isSucceeded reports whether an identity's user was replaced by a new user of the same name.
func (t *Table) isSucceeded(r *rows, id *Identity) bool {
	if id.Kind() == ExternalIdentity {
		return t.hasPassword(r, id.Name)
	}
	u, _ := t.userOf(r, id)
	return u != nil && u.Serial > id.Serial
}

// Resume is Principal for the stored identity of a principal that has entered a vhost earlier. The
// result may do nothing if its user was deleted, even if another user has the name now. Resume
// does not wait for an external backend, so the caller continues with Confirm or Assuming.
func (t *Table) Resume(id Identity, vhost, clientID string) *Principal {
	p := t.newPrincipal(id, vhost, clientID)
	p.pinned = true
	return p
}

// IsDeleted reports whether the user of a principal from Enter or Resume has been deleted.
func (p *Principal) IsDeleted() (deleted bool) {
	if t := p.table; t != nil {
		t.read(func(r *rows) {
			u, isUser := t.userOf(r, &p.id)
			deleted = isUser && u == nil || t.isSucceeded(r, &p.id)
			if !deleted && p.id.Serial != 0 && t.needsStoredUser(&p.id) {
				serial, found := t.oldestSerial(r, &p.id)
				deleted = !found || serial > p.id.Serial
			}
		})
	}
	return deleted
}

// HasLeftDirectory reports whether a resumed principal's user was removed from the directory, so
// that another user may take its session. It may block. The error is an ErrUndecided.
func (p *Principal) HasLeftDirectory(successor *Principal) (bool, error) {
	if !p.features.Directory {
		return false, nil
	}
	if old, next := p.id.External, successor.id.External; successor.features.Directory && next.HasName(old.Name) {
		return old.ID != next.ID && old.ID != "" && next.ID != "", nil
	}
	if p.account == nil {
		return false, nil
	}
	answer, err := p.account.Ask(extauth.Question{}, p.table.opts.Backends.FreshSince())
	if err != nil {
		return false, errNoAnswer
	}
	return !answer.Allowed, nil
}
