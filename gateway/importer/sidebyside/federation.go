package sidebyside

import (
	"bytes"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// A broker that federates an exchange declares a queue, an internal exchange and bindings at its
// upstream. The bridge mirrors them like any others, so the link gets the messages of both brokers.

// boundFrom is the argument in which a federation link records the hops of a binding.
const boundFrom = "x-bound-from"

// acceptFederationBindings lets bindings be mirrored whose only inexact argument is boundFrom. No
// exchange routes by that argument, so its types do not matter.
func acceptFederationBindings(bindings []importapi.Binding) {
	for i := range bindings {
		if b := &bindings[i]; b.IsInexact && bytes.Contains(b.Arguments, []byte(boundFrom)) {
			b.IsInexact = mayHideType.MatchString(canonical(b.Arguments, boundFrom))
		}
	}
}

// checkFederation fails if an exchange of the source federates from its own copy here. A link into
// another vhost or exchange duplicates nothing, and its queue has a suffix after the cluster name.
func (v *vhost) checkFederation(mine *view) error {
	for name := range mine.queues {
		isFor := func(cluster string) bool { return strings.HasSuffix(name, " -> "+cluster) }
		if strings.HasPrefix(name, "federation: ") && (isFor(v.Cluster) || slices.ContainsFunc(v.There.Cluster.Names(), isFor)) {
			return fatalf("the source federates from this broker, so messages would come twice; remove the upstream there, and the queue '%s' here", name)
		}
	}
	return nil
}
