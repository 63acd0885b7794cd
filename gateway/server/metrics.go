package server

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/polylog-broker/polylog/gateway/management/polylog"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/gateway/metrics"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore/timing"
)

// nodeMetrics returns the node statistics that the management API also reports.
func (g *Gateway) nodeMetrics(problems []stats.Problem) metrics.Node {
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
	for _, p := range problems {
		if p.Severity == stats.SeverityError {
			n.Errors++
		} else {
			n.Warnings++
		}
	}
	return n
}

// respondingPeers reports for each other member of the cluster whether it responds.
func (g *Gateway) respondingPeers() map[string]bool {
	peers, silent := map[string]bool{}, g.node.Silent()
	for _, m := range g.node.Members() {
		if m.Name != g.opts.Config.Node {
			peers[m.Name] = m.Live && !slices.Contains(silent, m.Name)
		}
	}
	return peers
}

func countByKind(problems []stats.Problem) map[string]int64 {
	counts := map[string]int64{}
	for _, p := range problems {
		counts[p.Kind]++
	}
	return counts
}

func (g *Gateway) confirmTimes() map[string]timing.Counts {
	times := map[string]timing.Counts{"http": g.stats.ConfirmTimes.Counts()}
	for _, t := range g.traffics {
		maps.Copy(times, t.confirms)
	}
	return times
}

// serveObjectMetrics serves the per-object metrics. They need a login or http.secret, because they
// expose names.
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
