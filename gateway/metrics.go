package gateway

import (
	"context"
	"net/http"

	"github.com/polylog-broker/polylog/gateway/internal/api"
	"github.com/polylog-broker/polylog/gateway/internal/api/polylog"
	"github.com/polylog-broker/polylog/gateway/internal/stats"
	"github.com/polylog-broker/polylog/gateway/metrics"
)

// nodeMetrics reads the figures that the management API has too.
func (g *Gateway) nodeMetrics() metrics.Node {
	self := g.describeSelf(true)
	n := metrics.Node{
		Name: g.stats.Cluster.Node, Cluster: g.stats.Cluster.Name, DialectVersion: api.DialectVersion,
		UptimeSeconds: self.UptimeMillis / 1000, MemoryUsed: self.MemoryUsed, MemoryMax: self.MemoryMax,
		FilesUsed: self.FilesUsed, FilesMax: self.FilesMax,
		Clients: g.clients.Churn(), Topics: g.views.topics.Totals(),
	}
	if g.amqp != nil {
		n.Inflow = g.amqp.Inflow()
	}
	if self.Leads {
		n.Depths = g.stats.Depths(context.Background())
	}
	for _, p := range g.problems() {
		if p.Severity == stats.SeverityError {
			n.Errors++
		} else {
			n.Warnings++
		}
	}
	return n
}

// serveObjectMetrics needs a login or http.secret, because it shows names.
func (g *Gateway) serveObjectMetrics(w http.ResponseWriter, r *http.Request) {
	caller, err := g.callerOf(r)
	switch {
	case err != nil:
		api.WriteError(w, err)
	case !g.opened.Load():
		http.Error(w, "starting", http.StatusServiceUnavailable)
	default:
		polylog.ServeObjects(g.stats, caller, w, r)
	}
}
