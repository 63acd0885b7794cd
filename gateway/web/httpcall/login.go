package httpcall

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// ErrNoLogin refuses a request that has neither a password nor a token.
var ErrNoLogin = Refuse(http.StatusUnauthorized, "a login is needed: a user's name and password, or a bearer token")

// errLogin does not reveal whether the user exists, or whether it may connect only from the
// broker's machine.
var errLogin = Refuse(http.StatusUnauthorized, "the login was refused; the broker's log says why")

var errCrossOrigin = Refuse(http.StatusForbidden, "cross-origin requests cannot make changes")

// ErrUndecided is the error for a login that could not be checked.
var ErrUndecided = Refuse(http.StatusServiceUnavailable, "%v; try again", access.ErrUndecided)

// Caller is the authenticated sender of a request. The zero value represents http.secret, and has
// all permissions.
type Caller struct {
	Table    *access.Table
	Identity access.Identity
}

// Login is like Identify, but requires the management tag.
func Login(logins access.Logins, r *http.Request) (c Caller, err error) {
	if c, err = Identify(logins, r); err != nil {
		return c, err
	}
	return c, c.Table.AllowTag(c.Identity, access.TagManagement)
}

// Identify checks a request's password or token.
//
// A browser sends a remembered password whichever page makes the request. Identify therefore
// refuses writes from another origin. It also refuses a loopback-only user under a public host
// name, because a page can point its own name to this machine, and guest's password is known.
func Identify(logins access.Logins, r *http.Request) (c Caller, err error) {
	looksForeign := new(http.CrossOriginProtection).Check(r) != nil
	if looksForeign && !isFromOwnPage(r) {
		return c, errCrossOrigin
	}
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // the zero address is not the loopback
	client := access.Client{Protocol: audit.HTTP, Remote: net.TCPAddrFromAddrPort(remote), Present: func() bool { return r.Context().Err() == nil }}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if name, password, ok := r.BasicAuth(); ok {
		c.Identity, err = logins.Password(name, password, client)
	} else if strings.EqualFold(scheme, "Bearer") {
		c.Identity, err = logins.Token(token, client)
	} else {
		return c, ErrNoLogin
	}
	if errors.Is(err, access.ErrUndecided) {
		return c, ErrUndecided
	} else if err != nil {
		return c, errLogin
	}
	if looksForeign && c.Identity.LoopbackOnly { // a proxy has replaced the host name to check
		return Caller{}, errCrossOrigin
	}
	c.Table = logins.Table()
	if c.Identity.LoopbackOnly && !isLocalName(r.Host) {
		c.Table.LogRefusedIdentity(c.Identity, errors.New("loopback-only user rejected: non-local Host header "+r.Host))
		return c, errLogin
	}
	c.Audit().Record(audit.Event{Action: "login", Mode: audit.Bounded}, nil)
	return c, nil
}

// isFromOwnPage recognizes the web UI behind a proxy that rewrites Host. Without TLS, browsers omit
// Sec-Fetch-Site, so the UI adds its own header. A page of another origin could send that header
// only after a CORS preflight, which the broker never approves.
func isFromOwnPage(r *http.Request) bool {
	origin := r.Header.Get("Polylog-Origin")
	return r.Header.Get("Sec-Fetch-Site") == "" && origin != "" && origin == r.Header.Get("Origin")
}

// Audit returns the audit trail of a caller who has logged in.
func (c Caller) Audit() audit.Trail { return c.Table.Audit(c.Identity) }

// isLocalName reports whether a Host header is an IP address, or a name outside public DNS.
func isLocalName(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	_, err := netip.ParseAddr(host)
	return err == nil || !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") || strings.HasSuffix(host, ".internal")
}

// Name returns the caller's name, for the log.
func (c Caller) Name() string { return cmp.Or(c.Identity.Name, "http.secret") }

// Enter returns the caller's permissions in a vhost.
func (c Caller) Enter(vhost string) (*access.Principal, error) {
	if c.Table == nil {
		return access.Unrestricted(c.Name(), vhost), nil
	}
	return c.Table.Enter(c.Identity, vhost, "")
}

// IsRefused reports whether an error means that the caller lacks a permission or a tag.
func IsRefused(err error) bool {
	return IsAny(err, new(*access.RefusedError), new(*access.TagError), new(*access.VhostRefusedError)) ||
		errors.Is(err, access.ErrExpired)
}
