package server

import (
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These checks find clients that have more access than the operator expects.

// findOldPasswords reports the connections that were opened before their user's password changed.
func (g *Gateway) findOldPasswords(l *problemList) {
	changes := g.views.logins.Table().PasswordChanges()
	if len(changes) == 0 {
		return
	}
	// A connection's time comes from this machine's clock, and a password change's from the cluster's.
	ahead := time.Now().Round(0).Sub(g.now().Round(0))
	older := map[string]int64{}
	for _, c := range g.clients.Clients() {
		if at, changed := changes[c.User]; changed && c.Since < at.Add(ahead).UnixMilli() {
			older[c.User]++
		}
	}
	for user, n := range older {
		l.report("old-password", problem.Facts{Name: user, Count: n})
	}
}

// findLocalLogins reports a client that may have connected through a local TCP proxy, while local
// clients need no credentials. AMQP and MQTT do not reveal such a proxy. The hint is that the
// client logged in as a user, which a truly local client does not need to do.
//
// Many local clients log in anyway, so with the default guest this is only logged once. An operator
// who has replaced guest expects every client to need credentials, so a problem is raised.
func (g *Gateway) findLocalLogins(l *problemList) {
	ways := g.defaultLocalLogins()
	if len(ways) == 0 || len(g.plan.proxies) > 0 {
		return
	}
	near := g.nearIf(g.plan.guess.guest)
	for _, c := range g.clients.Clients() {
		hasSecret := !slices.Contains([]string{"", access.GuestName, access.AnonymousName}, c.User)
		if !hasSecret || !stream.IsLocal(c.Conn.RemoteAddr(), near) {
			continue
		}
		facts := problem.Facts{Name: c.User, Detail: strings.Join(ways, ", or ")}
		if !g.views.logins.HasDefaultGuest() {
			l.report("local-login", facts)
		} else if !slices.Contains(l.accepted, "local-login") && !g.localLoginLogged.Swap(true) {
			k := problem.Find("local-login")
			g.log.Warn(k.Say(facts) + " " + withAnonymousKeys(k.Step))
		}
		return
	}
}

// findForwardedGuest reports a WebSocket client that has logged in as the default guest through an
// HTTP proxy. That user can only connect from a local address, so the proxy must be local.
func (g *Gateway) findForwardedGuest(l *problemList) {
	if !g.views.logins.HasDefaultGuest() {
		return
	}
	for _, c := range g.clients.Clients() {
		if web, is := c.Conn.(interface{ IsForwarded() bool }); is && web.IsForwarded() && c.User == access.GuestName {
			l.report("proxy", problem.Facts{Detail: "guest has logged in through it by WebSocket"})
			return
		}
	}
}

// defaultLocalLogins lists the ways in which a local client can connect without credentials by
// default, rather than by the operator's choice.
func (g *Gateway) defaultLocalLogins() (ways []string) {
	if g.views.logins.HasDefaultGuest() {
		ways = append(ways, "log in as guest")
	}
	for _, p := range protocolTable() {
		isServed := slices.ContainsFunc(g.listeners, func(ln *listener) bool { return ln.plan.protocol == p.name })
		way := "use " + p.anonymous.title + " without authentication"
		if !isServed || p.anonymous.key == "" || !p.anonymous.isDefault(g.opts.Config) || slices.Contains(ways, way) {
			continue
		}
		if g.admitsLocalAnonymous(p.anonymous.protocol(), topic.DefaultNamespace) {
			ways = append(ways, way)
		}
	}
	return ways
}

// findOldRights reports the users that release 0.3.0 stored. The permissions that 0.3.0 left
// unrestricted cannot be distinguished from an operator's choice, so any such user raises the
// problem.
func (g *Gateway) findOldRights(l *problemList) {
	var n int64
	for _, u := range g.views.logins.Table().Users() {
		if u.Serial == 0 && !u.Fixed && u.Name != access.GuestName {
			n++
		}
	}
	if n > 0 {
		l.report("old-rights", problem.Facts{Count: n})
	}
}
