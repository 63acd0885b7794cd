package access

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/polylog-broker/polylog/internal/extauth"
)

// An external user has its plain name, so ACLs for that name apply. Its permissions come from its
// roles and from a stored user without a password, or else from the backend (delegation.go).

// External is what an LDAP directory or an HTTP service has said of a user at the login.
type External struct {
	extauth.User
	undecided atomic.Bool
}

// Undecided returns an ErrUndecided if a check for this login has lacked the backend's answer. A
// list that was filtered by permissions may then be incomplete. The receiver may be nil.
func (e *External) Undecided() error {
	if e != nil && e.undecided.Load() {
		return errNoAnswer
	}
	return nil
}

var (
	errNoAnswer  = fmt.Errorf("%w, because the authentication service has not answered; try again", ErrUndecided)
	errLocalName = errors.New("the name is reserved or invalid, or belongs to a local user with a password")
)

// Backends returns the node's external backends, or nil.
func (t *Table) Backends() *extauth.Service { return t.opts.Backends }

// AllowExternal returns an error unless an external user may have this name now.
func (t *Table) AllowExternal(name string) (err error) {
	t.read(func(r *rows) {
		if len(r.unreadable) > 0 { // the row may be that of a local user
			err = errUnreadable
		} else if checkName("user", name) != nil || strings.ContainsFunc(name, unicode.IsControl) || isReserved(name) || t.hasPassword(r, name) {
			err = errLocalName
		}
	})
	return err
}

func (t *Table) hasPassword(r *rows, name string) bool {
	u := t.user(r, name)
	return u != nil && !u.AcceptsTokens()
}

// grantsOf returns the scopes and tags of an identity's token or current roles. It may return nil.
func (t *Table) grantsOf(id *Identity, account *extauth.Account) (*Token, error) {
	if id.Kind() != ExternalIdentity {
		return id.Token, nil
	}
	features, configured := t.opts.Backends.Features(&id.External.User)
	if !configured {
		return nil, &NotFoundError{"the setting", "logins." + id.External.Backend}
	}
	roles := id.External.Roles
	if features.Admission && !features.Resources {
		if account == nil {
			account = t.opts.Backends.Account(&id.External.User, "", "", "")
		}
		if latest := account.Known(extauth.Question{}, time.Time{}); latest != nil && !latest.Allowed {
			return nil, &NotFoundError{"external user", id.Name}
		} else if latest != nil {
			roles = latest.Roles
		}
	}
	if !features.Roles {
		return &Token{Tags: id.External.Tags}, nil
	}
	return t.opts.RoleGrants(id.Name, roles)
}

// tagsOfExternal is Table.tags for an external user. u has the same name, or is nil.
func (t *Table) tagsOfExternal(r *rows, id *Identity, granted *Token, u *User) ([]string, error) {
	switch features, _ := t.opts.Backends.Features(&id.External.User); {
	case u != nil && !u.AcceptsTokens():
		return nil, &NotFoundError{"external user", id.Name}
	case features.Resources:
		return granted.Tags, nil
	}
	var tags []string
	for _, stored := range t.storedUsersOf(r, id) {
		tags = append(tags, stored.Tags...)
	}
	return append(tags, granted.Tags...), nil
}

// splitExternalLogin corrects the result of SplitLogin for a user that only a backend knows, such
// as a device named by its MAC address. A colon separates only after the name of a vhost.
func (t *Table) splitExternalLogin(login, defaultVhost, vhost, user string) (string, string) {
	if t.opts.Backends == nil || user == login || user == "" || len(login) > 2*nameMax+1 {
		return vhost, user
	}
	exists := func(vhost string) bool { _, found := t.Vhost(vhost); return found }
	if exists(vhost) || t.CatchUp(context.Background()) && exists(vhost) {
		return vhost, user
	}
	if u, _ := t.User(user); !u.AcceptsTokens() { // a mistyped vhost must not send a local password out
		return vhost, user
	}
	for i := len(vhost); i >= 0; i = strings.LastIndexByte(login[:i], ':') {
		if exists(login[:i]) {
			return login[:i], login[i+1:]
		}
	}
	return defaultVhost, login
}

// LoginWithVhost is Logins.Password for a name of the form "vhost:user" or "user".
func LoginWithVhost(l Logins, login, password, defaultVhost string, c Client) (_ Identity, vhost string, _ error) {
	vhost, user := l.Table().SplitLogin(login, defaultVhost, l.Anonymous(c).Host)
	c.Vhost, user = l.Table().splitExternalLogin(login, defaultVhost, vhost, user)
	id, err := l.Password(user, password, c)
	if id.Kind() == ExternalIdentity { // a token ignores the name, and must not end up in another vhost
		vhost = c.Vhost
	}
	return id, vhost, err
}
