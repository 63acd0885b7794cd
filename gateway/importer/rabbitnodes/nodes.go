// Package rabbitnodes tells the importers which nodes a RabbitMQ cluster has, and which of its
// queues are unavailable (docs/internals/side-by-side.md#source-clusters).
//
// RabbitMQ's other responses do not show an outage. It lists no bindings for a queue on a stopped
// node, and reports a quorum queue without a leader as empty.
package rabbitnodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
)

// Node is an entry of the management API's list of nodes.
type Node struct {
	Name       string
	Running    bool
	Partitions []string // the running nodes that this node is partitioned from
}

// Nodes is a list of nodes, sorted by name. It is empty if the source is not RabbitMQ.
type Nodes []Node

// Getter decodes the response for a path below /api/. Its HTTP errors have an HTTPStatus method.
type Getter func(ctx context.Context, path string, answer any) error

// IsDenied reports whether the API has refused the user. RabbitMQ uses 401 for a missing tag.
func IsDenied(err error) bool {
	var e interface{ HTTPStatus() int }
	return errors.As(err, &e) && (e.HTTPStatus() == http.StatusUnauthorized || e.HTTPStatus() == http.StatusForbidden)
}

// Read lists the nodes. A nil Cluster has none.
func (c *Cluster) Read(ctx context.Context) (nodes Nodes, err error) {
	if c == nil {
		return nil, nil
	}
	if !c.isDenied.Load() {
		if err = c.get(ctx, "nodes?columns=name,running,partitions", &nodes); err == nil {
			c.wasAllowed.Store(true)
		}
	}
	if c.isDenied.Load() || IsDenied(err) && !c.wasAllowed.Load() {
		if nodes, err = c.readFromVhosts(ctx); err == nil {
			c.isDenied.Store(true)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listing the source's nodes: %w", err)
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	c.addNodes(nodes)
	return nodes, nil
}

// readFromVhosts derives the nodes from the vhosts, for a user without the monitoring tag. The
// vhosts show no partitions, and RabbitMQ may omit stopped nodes from them, so a node that has
// vanished counts as stopped.
func (c *Cluster) readFromVhosts(ctx context.Context) (nodes Nodes, err error) {
	var vhosts []struct {
		States map[string]string `json:"cluster_state"`
	}
	if err := c.get(ctx, "vhosts?disable_stats=true&columns=cluster_state", &vhosts); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isRunning := map[string]bool{}
	for _, v := range vhosts {
		for name, state := range v.States {
			c.seen[name], isRunning[name] = true, isRunning[name] || state == "running"
		}
	}
	for name := range c.seen {
		nodes = append(nodes, Node{Name: name, Running: isRunning[name]})
	}
	return nodes, nil
}

func (ns Nodes) IsCluster() bool { return len(ns) > 1 }

// IsDown reports whether a node is known to be stopped or unreachable.
func (ns Nodes) IsDown(name string) bool {
	return ns.IsCluster() && slices.ContainsFunc(ns, func(n Node) bool { return n.Name == name && !n.Running })
}

// Equal reports whether two readings show the same state.
func (ns Nodes) Equal(other Nodes) bool {
	return slices.EqualFunc(ns, other, func(a, b Node) bool {
		return a.Name == b.Name && a.Running == b.Running && len(a.Partitions) == len(b.Partitions)
	})
}

// Split returns why other nodes may have a different state than the responding one, or "".
func (ns Nodes) Split() string {
	running := 0
	for _, n := range ns {
		if len(n.Partitions) > 0 {
			return fmt.Sprintf("the source's node '%.255s' reports a network partition; resolve it", n.Name)
		}
		if n.Running {
			running++
		}
	}
	if ns.IsCluster() && 2*running <= len(ns) {
		return fmt.Sprintf("only %d of the source's %d nodes can be reached; start or reconnect the others", running, len(ns))
	}
	return ""
}

// Problem describes a stopped or partitioned node, or returns "" if all nodes are running and
// connected.
func (ns Nodes) Problem() string {
	for _, n := range ns {
		if ns.IsDown(n.Name) {
			return fmt.Sprintf("the source's node '%.255s' is down or unreachable; start it, or remove it from the cluster", n.Name)
		}
	}
	return ns.Split()
}

// CanReplicate reports whether a new quorum queue would survive the loss of a node. With two
// nodes, the loss of either would stop it.
func (ns Nodes) CanReplicate() bool { return len(ns) >= 3 && ns.Split() == "" }
