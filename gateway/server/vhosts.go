package server

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

// The setting "vhosts" can change between starts, and the nodes of a cluster may differ in it for a
// while. No node may serve a vhost that is marked as deleted
// (docs/internals/access.md#deleting-a-vhost).

const (
	unmarkStep = time.Second
	// unmarkPatience limits the wait for the log, so that a node can start even without a majority.
	unmarkPatience = 10 * time.Second
)

// unmarkVhosts clears the deletion marks of the configured vhosts. It runs before anything writes
// to them.
func (g *Gateway) unmarkVhosts(loops context.Context) {
	unmark := func(ctx context.Context) (time.Duration, error) {
		ctx, cancel := context.WithTimeout(ctx, unmarkPatience)
		defer cancel()
		return unmarkStep, g.stats.Table.UnmarkFixedVhosts(ctx)
	}
	// The periodic task logs any remaining failure. It also finds a deletion that began just before
	// this node joined.
	if _, err := unmark(loops); err != nil || g.node != nil {
		g.loop(loops, "storing the configured vhosts", unmark)
	}
}

// warnOfUnservedVhosts warns about vhosts whose data uses disk space although no client can reach
// it. It reads all topics and groups, so startup does not wait for it.
func (g *Gateway) warnOfUnservedVhosts() {
	names, err := g.stats.UnservedVhosts()
	if err != nil {
		g.log.Warn("the vhosts of the stored data could not be listed", zap.Error(err))
	}
	if len(names) > 0 {
		g.log.Warn("the log holds data of vhosts that this node does not serve; add them to the vhosts setting, or run `polylog vhost delete`",
			zap.Strings("vhosts", names))
	}
}

// nodesNaming returns the live members of a cluster that have a vhost in their settings.
func (g *Gateway) nodesNaming(vhost string) (nodes []string) {
	if g.node == nil {
		return nil
	}
	for _, m := range g.node.Live() {
		if config.NamesVhost(m.Setting("vhosts"), vhost) {
			nodes = append(nodes, m.Name)
		}
	}
	return nodes
}

// forgetVhost drops this node's in-memory state that is keyed by a deleted vhost's name. All other
// state is keyed by the ids of topics and exchanges, which a new vhost does not reuse.
func (g *Gateway) forgetVhost(name string) {
	g.views.topics.ForgetIncidents(name)
	g.incidents.forget(name)
	g.views.router.ForgetCounts(name)
	g.views.schemas.ForgetVhost(name)
	g.stats.ForgetVhost(name)
}
