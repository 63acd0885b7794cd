package access

import "github.com/polylog-broker/polylog/logstore/revision"

// A name can be given again after its user was deleted. The former user's MQTT sessions and open
// connections must not pass to the new user. User.Serial distinguishes the two.

// serialOf returns the serial of a user that the change stores. A new user has no old row.
func (e *edit) serialOf(old *User) uint64 {
	switch {
	case old != nil:
		return old.Serial
	case e.t.opts.Store.AllHaveRevision(revision.ExactRights):
		return parseVersion(e.rows.version) + 1
	}
	return 0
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
		}
	})
	return id
}

// isSucceeded reports whether a later user has taken the name of an identity's user.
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
		})
	}
	return deleted
}
