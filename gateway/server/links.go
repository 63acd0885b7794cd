package server

import (
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/protocols/stream"
)

// newLinkRunner creates the link runner, with a name that is unique among brokers. Two brokers that
// federate under the same name would each get half of the messages.
func (g *Gateway) newLinkRunner(b *api.Broker) *links.Runner {
	cluster := "polylog-" + g.views.cluster
	return links.NewRunner(links.Options{
		Broker: b, Remotes: g.opts.Config.Remotes, IsOwn: g.isOwnListener, Leads: g.canLead, Cluster: cluster, CreditOn: g.stats.CreditOn,
		Hold: g.standsDown, BeforeDial: g.recheckOwner,
	})
}

// isOwnListener reports whether an address names an AMQP listener of this node. It makes no DNS
// lookup.
func (g *Gateway) isOwnListener(address string) bool {
	host, port, _ := net.SplitHostPort(address)
	machine, _ := os.Hostname()
	named, _ := netip.ParseAddr(host)
	for _, l := range g.listeners {
		own, err := netip.ParseAddrPort(l.ln.Addr().String())
		if _, ownPort, _ := net.SplitHostPort(l.ln.Addr().String()); err != nil || l.plan.protocol != "amqp" || port != ownPort {
			continue
		}
		ip := own.Addr().Unmap()
		if named == ip || host == "localhost" && stream.IsLocal(l.ln.Addr(), nil) ||
			ip.IsUnspecified() && (host == "localhost" || host == "127.0.0.1" || host == "::1" || strings.EqualFold(host, machine)) {
			return true
		}
	}
	return false
}

// findStuckLinks reports this node's links that should be forwarding messages but are not.
func (g *Gateway) findStuckLinks(l *problemList) {
	if !g.opened.Load() {
		return
	}
	for _, s := range g.stats.Links.Live() {
		if s.IsStuck {
			l.report("link", problem.Facts{Vhost: s.Vhost, Name: s.Name, Detail: s.Reason})
		}
	}
}

func (g *Gateway) linkMetrics() (m metrics.Links) {
	m.States = map[string]int64{links.Running: 0, links.Waiting: 0, links.Paused: 0}
	for _, s := range g.stats.Links.Live() {
		m.States[s.State]++
	}
	m.Finished, m.Undelivered = g.stats.Links.Totals()
	return m
}
