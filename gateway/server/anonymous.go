package server

import (
	"net"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// anonymousAccess describes a protocol that can admit clients without a login. The warnings and
// the hardening advice come from these entries of the protocol table.
type anonymousAccess struct {
	title string                      // the protocol's name in messages
	key   string                      // the setting that controls the access
	mode  func(*config.Config) string // the setting's value
}

// protocol returns the protocol's name in an access.Identity.
func (a anonymousAccess) protocol() string { return strings.ToLower(a.title) }

// isDefault reports whether the operator has left the decision to the broker.
func (a anonymousAccess) isDefault(c *config.Config) bool { return a.mode(c) == "auto" }

// anonymousAllowed returns the protocols whose anonymous clients stay when the broker has logins,
// because a setting of the operator or of the replaced broker admits them.
func (g *Gateway) anonymousAllowed() (protocols []string) {
	c := g.opts.Config
	for _, p := range protocolTable() {
		a := p.anonymous
		if a.key == "" || a.mode(c) == "none" || slices.Contains(protocols, a.protocol()) {
			continue
		}
		if !a.isDefault(c) || slices.Contains(c.OldImage.Anonymous, a.protocol()) && !c.OldImage.IsRestricted {
			protocols = append(protocols, a.protocol())
		}
	}
	return protocols
}

// anonymousAsGuest returns the protocols in which a replaced RabbitMQ logged anonymous clients in
// as guest, whose permissions come from its definitions.
func (g *Gateway) anonymousAsGuest() []string {
	if g.opts.Config.OldImage.Definitions == nil || !g.importsOldFiles() || !g.plan.guess.guest {
		return nil
	}
	return []string{"mqtt", "stomp"}
}

// closesWithLogins reports whether the first user or grant would end a listener's anonymous access.
func (g *Gateway) closesWithLogins() bool {
	if g.kafka != nil && g.plan.kafkaAuth.anonymous == "auto" && g.isKafkaOpen(false) {
		return true
	}
	allowed := g.anonymousAllowed()
	return !g.views.logins.Table().HasLogins() && slices.ContainsFunc(g.listeners, func(ln *listener) bool {
		a := protocolNamed(ln.plan.protocol).anonymous
		return a.key != "" && a.isDefault(g.opts.Config) && !slices.Contains(allowed, a.protocol())
	})
}

// admitsLocalAnonymous reports whether the access table lets a protocol's anonymous clients on this
// machine into a vhost.
func (g *Gateway) admitsLocalAnonymous(protocol, vhost string) bool {
	client := access.Client{Protocol: protocol, Remote: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	return g.views.logins.Table().MayEnter(g.views.logins.Anonymous(client), vhost)
}

// localIfAuto returns the addresses from which a value of mqtt.anonymous or stomp.anonymous lets
// clients try to connect. The access table then decides on them.
func localIfAuto(mode string) string {
	if mode == "auto" {
		return "local"
	}
	return mode
}

// anonymousKeys returns all settings that can admit clients without a login.
func anonymousKeys() (keys []string) {
	for _, p := range protocolTable() {
		if key := p.anonymous.key; key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// withAnonymousKeys replaces {anonymous} in a problem's step with the list of those settings.
func withAnonymousKeys(step string) string {
	before, after, found := strings.Cut(step, "{anonymous}")
	if !found {
		return step
	}
	keys := anonymousKeys()
	last := len(keys) - 1
	return before + strings.Join(keys[:last], ", ") + " and " + keys[last] + after
}
