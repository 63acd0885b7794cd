package rabbitmq

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
)

// The users of an LDAP directory or an HTTP service are in no definitions file. They can log in at
// Polylog only if it has the same backend. RabbitMQ's API shows its plugins, but neither their
// settings nor the backend that has admitted a client.

// loginBackends says, for each login backend of a Polylog broker, whether it also grants
// permissions.
type loginBackends map[string]bool

// needsBackend holds the consequence of each backend that only the source has.
var needsBackend = map[string]string{
	"ldap": "LDAP users need the logins.ldap settings here, which no import copies",
	"http": "the users of an HTTP service need the logins.http settings here, which no import copies",
}

const (
	notImported       = "a login that is not among the source's users is not imported"
	needsStoredGrants = "Polylog's login backend checks only passwords; set logins.ldap.group_filter or logins.http.resource, " +
		"or store the user without a password and grant it permissions"
)

func (b loginBackends) grantPermissions() bool {
	return slices.Contains(slices.Collect(maps.Values(b)), true)
}

// revise updates the findings, keyed by consequence, for the backends that Polylog has too.
func (b loginBackends) revise(found map[string][]string) {
	isShared, isMissing := false, false
	for name, effect := range needsBackend {
		if _, has := b[name]; has && found[effect] != nil {
			found["logins."+name+" is set here, but cannot be compared with the source's settings, so try a login; "+
				"a user who is imported with a password is checked only locally"], isShared = found[effect], true
			delete(found, effect)
		}
		isMissing = isMissing || found[effect] != nil
	}
	if clients := found[notImported]; isShared && !isMissing && clients != nil {
		delete(found, notImported)
		if !b.grantPermissions() {
			found[needsStoredGrants] = clients
		}
	}
}

// warnOfBackends warns about the login backends of a source that is itself Polylog.
func (r *RabbitMQ) warnOfBackends() {
	for _, name := range slices.Sorted(maps.Keys(needsBackend)) {
		_, isThere := r.source.Polylog.Backends[name]
		if _, isHere := r.backendsHere[name]; isThere && !isHere {
			r.WarnOnce("%s", needsBackend[name])
		}
	}
}

// sourceBackends returns the names of the source's backends. If the source does not answer, the
// previous result stays.
func (a *accessFollower) sourceBackends(ctx context.Context) []string {
	if a.source.Product == polylog {
		return slices.Sorted(maps.Keys(a.source.Polylog.Backends))
	}
	var nodes []sourceNode
	if a.askOnce(ctx, "nodes?columns=enabled_plugins", &nodes) == nil && slices.ContainsFunc(nodes, func(n sourceNode) bool { return n.Plugins != nil }) {
		a.backendsThere = slices.DeleteFunc(slices.Sorted(maps.Keys(needsBackend)), func(name string) bool {
			return !slices.ContainsFunc(nodes, func(n sourceNode) bool { return slices.Contains(n.Plugins, "rabbitmq_auth_backend_"+name) })
		})
	}
	return a.backendsThere
}

// externalUsers decides whether the source's external users could log in at Polylog.
type externalUsers struct {
	there       []string
	here        loginBackends
	node        *nodeRules
	isPermitted map[[2]string]bool // whether the user has permissions at Polylog, by vhost and user

	asksAboutCertificates bool // Polylog has logins.http.certificates
}

// readExternalUsers rereads Polylog's backends, because the operator may have added one.
func (a *accessFollower) readExternalUsers(ctx context.Context, n *nodeRules) (*externalUsers, error) {
	x := &externalUsers{node: n, isPermitted: map[[2]string]bool{}}
	if a.Definitions && !a.isTenant { // otherwise the operator may give the clients other credentials
		x.there = a.sourceBackends(ctx)
	}
	if len(x.there) == 0 {
		return x, nil
	}
	for _, r := range n.rules {
		if r.section == "permissions" {
			x.isPermitted[[2]string{r.vhost, r.user}] = true
		}
	}
	var here overview
	err := a.Get(ctx, "/api/overview", &here)
	x.here, x.asksAboutCertificates = here.Polylog.Backends, here.Polylog.AsksAboutCertificates
	return x, err
}

// whyLockedOut returns why a user of the source could not enter a vhost at Polylog, or "".
func (x *externalUsers) whyLockedOut(vhost, user string) string {
	stored := x.node.rules[userPath(user)]
	isLocal := x.node.isExempt[user] || stored != nil && stored.fields.text("password_hash") != ""
	hasNoPassword := slices.Contains([]string{"", "none", access.AnonymousName}, user) || strings.HasPrefix(user, access.TokenPrefix)
	if len(x.there) == 0 || isLocal || hasNoPassword {
		return ""
	}
	for _, name := range x.there {
		if _, has := x.here[name]; !has {
			return needsBackend[name] + "; if the user logs in another way, give it a password here, or disable the source's plugin"
		}
	}
	if !x.here.grantPermissions() && !x.isPermitted[[2]string{vhost, user}] {
		return needsStoredGrants
	}
	return ""
}

// whyCertificateFails returns why Polylog would refuse a user's certificate, or "".
func (x *externalUsers) whyCertificateFails(user string) string {
	if len(x.there) == 0 || x.node.isExempt[user] || x.node.rules[userPath(user)] != nil || x.asksAboutCertificates {
		return ""
	}
	return "its certificate names no local user; set logins.http.certificates=true to ask an HTTP service, or store the user without a password"
}
