package gateway

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
)

// The setting vhosts changes between starts, and the nodes of a cluster may differ in it for a
// while. No node may serve a vhost that is marked as deleted
// (docs/internals/access.md#deleting-a-vhost).

const (
	unmarkStep = time.Second
	// unmarkPatience bounds the wait for the log, so that a node also starts without a majority.
	unmarkPatience = 10 * time.Second
)

// unmarkVhosts ends the deletion of the vhosts in the setting. It runs before anything writes to
// them.
func (g *Gateway) unmarkVhosts(loops context.Context) {
	unmark := func(ctx context.Context) (time.Duration, error) {
		ctx, cancel := context.WithTimeout(ctx, unmarkPatience)
		defer cancel()
		return unmarkStep, g.stats.Table.UnmarkFixedVhosts(ctx)
	}
	// The loop logs what still fails. It also finds a deletion that began just before this node
	// joined.
	if _, err := unmark(loops); err != nil || g.node != nil {
		g.loop(loops, "storing the configured vhosts", unmark)
	}
}

// warnOfUnservedVhosts names the vhosts whose data takes disk space, though no client reaches it.
// It reads all topics and groups, so the start does not wait for it.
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

// forgetVhost drops what this node's memory holds under the name of a deleted vhost. All else is
// held under the ids of topics and exchanges, which a new vhost does not share.
func (g *Gateway) forgetVhost(name string) {
	g.views.topics.ForgetIncidents(name)
	g.incidents.forget(name)
	g.views.router.ForgetCounts(name)
	g.views.schemas.ForgetVhost(name)
	g.stats.ForgetVhost(name)
}
