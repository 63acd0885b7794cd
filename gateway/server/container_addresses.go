package server

import (
	"net"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/server/container"
)

// guessPlan says which clients a broker in a container treats as local, based on their address.
type guessPlan struct {
	enabled   bool
	guest     bool // the default user may connect from the host and from neighboring containers
	anonymous bool // MQTT clients without a user name may connect from those addresses too
}

// planGuess decides which container addresses count as local. Explicit settings take precedence. If
// the operator has configured users, MQTT requires passwords too. An address reported by a proxy is
// never trusted, because it may belong to another machine's bridge. If the replaced broker required
// a login, guest's well-known password must not satisfy it.
func planGuess(c *config.Config) guessPlan {
	set := c.Set()
	guest := c.Container.Guess && set["users"] == "" && len(c.Proxy.From) == 0 && oldLoginSource(c) == "" && !c.OldImage.IsRestricted
	// Mosquitto's files also apply to the name guest, even where they admit anonymous clients.
	hasFiles := c.OldImage.Mosquitto.Passwords != nil || c.OldImage.Mosquitto.ACL != nil
	return guessPlan{enabled: c.Container.Guess, guest: guest && !hasFiles, anonymous: guest && c.MQTT.Anonymous == "auto"}
}

// discoverBridges inspects the container's network, if that is enabled, and logs which clients
// count as local.
func (g *Gateway) discoverBridges() {
	if !g.plan.guess.enabled {
		return
	}
	var err error
	if g.bridges, err = container.Discover(); err != nil {
		g.log.Info("only loopback clients count as local; other clients need an account in the users setting", zap.NamedError("because", err))
	} else if g.plan.guess.guest {
		g.log.Warn("guest may log in from the host, from containers on these networks, and through the container "+
			"engine's proxy (IPv6, rootless, Docker Desktop): publish ports on 127.0.0.1, or set users",
			zap.Stringers("networks", g.bridges), zap.Bool("anonymous_mqtt", g.plan.guess.anonymous), zap.Bool("anonymous_stomp", g.plan.stomp.guesses))
	}
}

// nearIf returns the predicate for clients that count as local besides loopback ones, or nil.
func (g *Gateway) nearIf(allowed bool) func(net.Addr) bool {
	if !allowed {
		return nil
	}
	return func(remote net.Addr) bool { return g.bridges.IsNear(remote) && !g.lacksOldFiles.Load() }
}

// nearAnonymousIf is like nearIf, for clients without a login.
func (g *Gateway) nearAnonymousIf(allowed bool) func(net.Addr) bool {
	near := g.nearIf(allowed)
	if near == nil {
		return nil
	}
	return func(remote net.Addr) bool { return near(remote) && !g.definitionsLimitGuest() }
}
