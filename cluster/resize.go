package cluster

import (
	"context"
	"fmt"
	"maps"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// metaCopies is the stream metadata key for the target replica count, which applies once there
	// are enough nodes.
	metaCopies = "polylog-copies"
	// replicasSetting is the key of Options.Replicas in Options.Settings.
	replicasSetting = "cluster.replicas"
	// replenishRounds is how many trim intervals a replica may stay unassigned before replenish
	// intervenes.
	replenishRounds = 8
	// overdraftStep is how much a full stream's limit is raised at a time. It fits the send windows
	// of a few nodes.
	overdraftStep = 8 * windowBytes
	// overdraftMax bounds how far the limit is raised beyond Options.StreamBytes.
	overdraftMax = 2 * logstore.MaxTxn
)

// targetReplicas returns the stream's replica count that applies once there are enough nodes.
func targetReplicas(c *jetstream.StreamConfig) int {
	meant, _ := strconv.Atoi(c.Metadata[metaCopies]) // the first release does not set it
	return max(meant, c.Replicas)
}

// copiesWarnings returns a warning if the replicated log cannot adopt this node's Options.Replicas.
func (n *Node) copiesWarnings() []string {
	meant, why := int(n.targetReplicas.Load()), ""
	switch {
	case meant == 0 || meant == n.o.Replicas:
		return nil
	case len(n.o.External) > 0:
		why = "only the operator of cluster.nats can change that"
	case n.o.Replicas < meant:
		why = "that number never shrinks"
	default:
		return nil // resize raises the count, or differingSettings warns
	}
	return []string{fmt.Sprintf("%[1]s is %[2]d, but the replicated log is set to %[3]d copies, and %[4]s: set %[1]s to %[3]d",
		replicasSetting, n.o.Replicas, meant, why)}
}

// resize raises the stream's size limit and replica count as needed, and reports whether it
// succeeded. It never lowers the limit, because JetStream would drop entries. It never lowers the
// replica count, because a forgotten setting would silently reduce redundancy.
func (n *Node) resize(info *jetstream.StreamInfo) bool {
	c := info.Config
	c.MaxBytes = n.limitFor(info)
	meant := targetReplicas(&c)
	if n.Leads() && c.MaxBytes == info.Config.MaxBytes && len(n.o.External) == 0 {
		if n.o.Replicas > meant && agreeOn(replicasSetting, n.Members()) {
			meant = n.o.Replicas
			c.Metadata = maps.Clone(c.Metadata)
			c.Metadata[metaCopies] = strconv.Itoa(meant)
		}
		c.Replicas = max(c.Replicas, min(meant, len(n.Live())))
	}
	if c.MaxBytes == info.Config.MaxBytes && c.Replicas == info.Config.Replicas && meant == targetReplicas(&info.Config) {
		return true
	}
	ctx, cancel := context.WithTimeout(n.ctx, apiTimeout)
	defer cancel()
	if _, err := n.s.js.UpdateStream(ctx, c); err != nil {
		n.o.log.Warnf("cannot resize the replicated log to %d MiB and %d replicas; will retry: %v", c.MaxBytes>>20, c.Replicas, err)
		return false
	}
	n.o.log.Infof("the replicated log now holds up to %d MiB, with %d replicas", c.MaxBytes>>20, c.Replicas)
	return true
}

// replenish forces a meta group election if a replica is missing and a node is available for it.
// NATS assigns missing replicas only when a server joins or after such an election. The rounds
// argument and the result count how long the replica has been missing.
func (n *Node) replenish(info *jetstream.StreamInfo, rounds int) int {
	c := info.Cluster
	if n.p.b.srv == nil || c == nil || 1+len(c.Replicas) >= min(info.Config.Replicas, len(n.Live())) {
		return 0
	}
	if rounds < replenishRounds {
		return rounds + 1
	}
	n.o.log.Infof("the replicated log has %d of %d replicas; asking NATS to add the rest", 1+len(c.Replicas), info.Config.Replicas)
	if err := n.p.callAsSystem(n.ctx, server.JSApiLeaderStepDown, struct{}{}); err != nil {
		n.o.log.Warnf("cannot add a replica of the replicated log; will retry: %v", err)
	}
	return 0
}

// limitFor returns the limit that the stream should have now. A full stream may exceed the
// configured limit if it cannot be trimmed without another write. That happens if it starts with an
// incomplete proposal, or holds only duplicate chunks.
func (n *Node) limitFor(info *jetstream.StreamInfo) int64 {
	limit := max(info.Config.MaxBytes, n.o.StreamBytes)
	applied, _ := n.store.Following()
	needed, _ := n.s.split(applied)
	if part := n.replicated.localStart.Load(); part != 0 {
		needed = min(needed, part)
	}
	if isNearlyFull(info, limit) && needed <= info.State.FirstSeq && n.replicated.applied(n.store) >= info.State.LastSeq {
		return max(limit, min(limit+overdraftStep, n.o.StreamBytes+overdraftMax))
	}
	return limit
}
