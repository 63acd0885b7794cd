package server

import (
	"net"
	"slices"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/protocols/stream"
	"github.com/polylog-broker/polylog/viewlayer/access"
)

// kafkaAuthPlan holds the settings kafka.anonymous and kafka.vhosts.
type kafkaAuthPlan struct {
	anonymous string
	vhosts    config.KafkaVhosts
}

// isKafkaOpen reports whether clients from other machines need no login on a Kafka listener. A
// replaced Kafka's PLAINTEXT listener stays open next to the configured logins, until one is
// stored.
func (g *Gateway) isKafkaOpen(encrypted bool) bool {
	mode, table := g.plan.kafkaAuth.anonymous, g.views.logins.Table()
	if mode != "auto" || encrypted || g.isRestricted() {
		return mode == "all"
	}
	return !table.HasLogins() || slices.Contains(g.opts.Config.OldImage.Anonymous, "kafka") && !table.HasStoredLogins()
}

func (g *Gateway) kafkaVhosts() (vhosts []string) {
	k := &g.opts.Config.Kafka
	for _, l := range append(k.Listeners(), k.ListenersTLS()...) {
		vhosts = append(vhosts, g.plan.kafkaAuth.vhosts.Of(l.Name))
	}
	return vhosts
}

// admitsAnonymousKafka reports whether the address of conn lets its client skip authentication. The
// access table then decides on the client.
func (g *Gateway) admitsAnonymousKafka(conn net.Conn) bool {
	if g.opts.Config.OldImage.Kafka.Source != "" && g.requiresKafkaLogin(conn.LocalAddr()) {
		return false
	}
	isLocal := stream.IsLocal(conn.RemoteAddr(), g.nearAnonymousIf(g.plan.guess.guest))
	return g.plan.kafkaAuth.anonymous != "none" && (isLocal || g.isKafkaOpen(access.IsEncrypted(conn)))
}
