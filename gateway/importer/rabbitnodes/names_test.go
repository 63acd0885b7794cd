package rabbitnodes

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
)

func TestClusterNamesCoverAllNodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		node, name, otherNode, otherName string
		isHidden                         bool // only the load balancer shows the other name
	}{
		{"rabbit@a", "rabbit@a", "rabbit@b", "rabbit@b", false},
		{"rabbit@a", "rabbit@a.example", "rabbit@b", "rabbit@b.example", false},
		{"rabbit@a.nodes.example", "rabbit@a", "rabbit@b.nodes.example", "rabbit@b", false},
		{"one@localhost", "one@laptop", "two@localhost", "two@laptop", false},
		{"rabbit@192.0.2.1", "rabbit@a", "rabbit@192.0.2.2", "rabbit@b", true},
	} {
		cluster := New(func(_ context.Context, path string, answer any) error {
			switch {
			case path != "cluster-name":
				return json.Unmarshal(fmt.Appendf(nil, `[{"name":%q},{"name":%q}]`, c.node, c.otherNode), answer)
			case c.isHidden:
				return json.Unmarshal(fmt.Appendf(nil, `{"name":%q}`, c.otherName), answer)
			}
			return json.Unmarshal(fmt.Appendf(nil, `{"name":%q}`, c.name), answer)
		}, c.name, c.node)
		nodes, err := cluster.Read(t.Context())
		if err != nil || cluster.HidesNames(nodes) != c.isHidden || !cluster.HasName(t.Context(), c.otherName) || cluster.HasName(t.Context(), "rabbit@stranger") {
			t.Errorf("%+v has the names %q (%v)", c, cluster.Names(), err)
		}
	}
}
