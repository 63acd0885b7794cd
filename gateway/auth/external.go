package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/polylog-broker/polylog/internal/extauth"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// credentialBytesMax limits what a client can make the broker send to a backend. It is large enough
// for the largest token.
const credentialBytesMax = 72 << 10

// tokenOrExternal is like Password, for a name that has no local password on this node.
func (l *Logins) tokenOrExternal(name, password string, c access.Client) (id access.Identity, err error) {
	var tokenErr error
	if l.Tokens != nil && looksLikeToken(password) {
		if id, tokenErr = l.token(password, c); tokenErr == nil {
			return id, nil
		}
	}
	// Another node may have just created a local user, whose password must not be sent to a backend.
	l.table.CatchUp(context.Background())
	if u, _ := l.table.User(name); !u.AcceptsTokens() {
		c.LocalOnly = true
		return l.Password(name, password, c)
	}
	if id, err = l.external(name, password, tokenErr != nil, c); err != nil && !errors.Is(err, access.ErrUndecided) {
		err = cmp.Or(tokenErr, err)
	}
	if refusal, ok := errors.AsType[*extauth.Refusal](err); ok && refusal.IsFinal { // the name is safe to log, because it is not a password typed in the wrong field
		l.table.LogRefusedIdentity(access.Identity{Name: name, Host: hostOf(c), Protocol: c.Protocol, External: new(access.External)}, err)
		return id, err
	}
	return id, l.logged(name, c, err)
}

func (l *Logins) external(name, password string, isToken bool, c access.Client) (id access.Identity, _ error) {
	if err := l.table.AllowExternal(name); err != nil {
		return id, err
	}
	// A backend might treat an empty password as a certificate login, and allow it.
	if password == "" || len(password)+len(c.Vhost)+len(c.ClientID) > credentialBytesMax {
		return id, ErrCredentials
	}
	credentials := extauth.Credentials{Name: strings.Clone(name), Password: password, Vhost: c.Vhost, ClientID: c.ClientID}
	u, err := l.table.Backends().Login(credentials, isToken)
	return l.admitExternal(u, err, c)
}

// externalCertificate is like Certificate, for a name that no local user has.
func (l *Logins) externalCertificate(name string, c access.Client) (id access.Identity, _ error) {
	if err := l.table.AllowExternal(name); err != nil {
		return id, err
	}
	if len(c.Vhost)+len(c.ClientID) > credentialBytesMax {
		return id, ErrCredentials
	}
	u, err := l.table.Backends().LoginByCertificate(extauth.Credentials{Name: name, Vhost: c.Vhost, ClientID: c.ClientID})
	return l.admitExternal(u, err, c)
}

// admitExternal turns the result of a backend's login into an identity.
func (l *Logins) admitExternal(u extauth.User, err error, c access.Client) (id access.Identity, _ error) {
	if errors.As(err, new(*extauth.Refusal)) {
		return id, fmt.Errorf("%w (%w)", ErrCredentials, err)
	} else if err != nil {
		return id, fmt.Errorf("%w: %w", access.ErrUndecided, err)
	}
	if err := l.table.AllowExternal(u.Name); err != nil { // the directory may return a name that equals a local user's
		return id, err
	}
	return access.Identity{Name: u.Name, Host: hostOf(c), Protocol: c.Protocol, External: &access.External{User: u}}, nil
}
