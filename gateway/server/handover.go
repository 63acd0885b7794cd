package server

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
)

// handOverLimit limits the time for moving Kafka clients to other nodes. A client may keep
// reconnecting, or the cluster may have just lost its majority.
const handOverLimit = 2 * time.Second

// handOver transfers this node's partitions and groups to the other nodes, and redirects its Kafka
// clients to them. All listeners keep serving meanwhile. The other nodes stop assigning work to
// this node.
func (g *Gateway) handOver(ctx context.Context) {
	if g.node == nil || g.store.Available() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(handOverLimit, g.plan.drain/2))
	defer cancel()
	err := g.node.Withdraw(ctx)
	if g.kafka == nil {
		return // after an error, the others learn of the shutdown when this node leaves
	}
	if err != nil {
		g.log.Info("cannot redirect Kafka clients before shutdown; they will find the other nodes when they reconnect", zap.Error(err))
		return
	}
	g.kafka.Redirect(ctx)
}

func kafkaIDs(members []cluster.Member) (ids []int32) {
	for _, m := range members {
		if m.Serves["kafka"] != "" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// kafkaMembers returns the nodes that Kafka clients are sent to, by broker id. If no other node is
// left, a stopping node returns itself.
func (g *Gateway) kafkaMembers() []cluster.Member {
	members := slices.DeleteFunc(g.node.Serving(), func(m cluster.Member) bool { return m.Serves["kafka"] == "" })
	if len(members) > 0 {
		return members
	}
	return slices.DeleteFunc(g.node.Members(), func(m cluster.Member) bool { return m.Name != g.opts.Config.Node })
}

// recentLimit is how long librdkafka remembers a coordinator that it does not use
// (metadata.max.age.ms).
const recentLimit = 15 * time.Minute

// recentMembers returns the members that serve Kafka, or did so recently.
func (g *Gateway) recentMembers() []cluster.Member {
	return slices.DeleteFunc(g.node.Members(), func(m cluster.Member) bool {
		isRecent := m.Live || time.Since(g.node.LastHeard(m.Name, m.Epoch)) < recentLimit
		return !isRecent || m.Serves["kafka"] == ""
	})
}
