package rabbitnodes

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Unless cluster_name is set, each node reports its own name for the cluster. Depending on the
// version, that is the node's name, or the same with the machine's full host name after the @.

// Cluster reads the nodes of one RabbitMQ, and collects the names that they report for it. It is
// safe for concurrent use.
type Cluster struct {
	get        Getter
	name, node string      // the first response's cluster name, and the node that sent it
	isDenied   atomic.Bool // the user may not list the nodes; RabbitMQ logs each refusal
	wasAllowed atomic.Bool // the user has listed them, so a refusal is a failed login

	mu    sync.Mutex
	names map[string]bool
	seen  map[string]bool // see readFromVhosts
}

// New returns a Cluster for the cluster name and the node in an overview. Some users are not shown
// the node.
func New(get Getter, name, node string) *Cluster {
	return &Cluster{get: get, name: name, node: node, names: map[string]bool{name: true}, seen: map[string]bool{}}
}

// Names returns the cluster's known names, sorted. A nil Cluster has none.
func (c *Cluster) Names() []string {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.names))
}

// HasName reports whether a name is one of the cluster's. It queries the API before it rejects a
// name, because a node may have joined, and a load balancer may lead to a node whose name cannot be
// derived.
func (c *Cluster) HasName(ctx context.Context, name string) bool {
	isKnown := func() bool { return slices.Contains(c.Names(), name) }
	if c == nil || isKnown() {
		return c != nil
	}
	const triesPerNode = 8  // a random load balancer then misses a node at most once in 3,000 times
	nodes, _ := c.Read(ctx) // without a response the name stays unknown
	for i := 0; nodes.IsCluster() && i < triesPerNode*len(nodes) && !isKnown(); i++ {
		var reported struct{ Name string }
		if c.get(ctx, "cluster-name", &reported) == nil {
			c.mu.Lock()
			c.names[reported.Name] = true
			c.mu.Unlock()
		}
	}
	return isKnown()
}

// HidesNames reports whether some nodes may use names that cannot be derived, as when the nodes
// are named after IP addresses.
func (c *Cluster) HidesNames(nodes Nodes) bool {
	return c.isUnnamed(nodes) && !slices.ContainsFunc(nodes, func(n Node) bool {
		_, host, _ := strings.Cut(n.Name, "@")
		return host == "localhost" || n.Name == c.name || firstLabel(n.Name) == firstLabel(c.name)
	})
}

func (c *Cluster) isUnnamed(nodes Nodes) bool {
	return nodes.IsCluster() && slices.ContainsFunc(nodes, func(n Node) bool {
		prefix, _, _ := strings.Cut(n.Name, "@")
		return strings.HasPrefix(c.name, prefix+"@")
	})
}

// addNodes derives the nodes' default names, assuming that their machines share one domain.
func (c *Cluster) addNodes(nodes Nodes) {
	if !c.isUnnamed(nodes) {
		return
	}
	_, machine, _ := strings.Cut(c.name, "@")
	domain := strings.TrimPrefix(machine, firstLabel(machine))
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		c.names[n.Name] = true
		if prefix, host, _ := strings.Cut(n.Name, "@"); host == "localhost" || strings.HasSuffix(c.node, "@"+host) {
			c.names[prefix+"@"+machine] = true
		} else if net.ParseIP(host) == nil {
			c.names[prefix+"@"+firstLabel(host)+domain] = true
		}
	}
}

func firstLabel(host string) string {
	label, _, _ := strings.Cut(host, ".")
	return label
}
