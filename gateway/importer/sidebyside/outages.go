package sidebyside

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/importer/rabbitnodes"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// While a source's nodes fail or return, its lists omit objects that still exist, and its counts
// can be zero for full queues. Nothing may be deleted because of such a response.

// stableTime is how long deletions wait after a node or a queue has changed its state. It allows
// all nodes behind a load balancer to notice the change.
const stableTime = 15 * time.Second

// listing is a broker's topology. For RabbitMQ, it includes the state of the nodes after the
// topology was read.
type listing struct {
	importapi.Topology
	nodes      rabbitnodes.Nodes
	placements map[string]rabbitnodes.Placement // keyed by queue
}

// outage returns why a listed queue is unavailable, or "".
func (v *view) outage(queue string) string {
	if v == nil || v.queues[queue] == nil {
		return ""
	}
	return v.nodes.Outage(v.queues[queue].Type, v.placements[queue])
}

// stability is the recent history of the source's nodes and queues.
type stability struct {
	nodes       rabbitnodes.Nodes
	changed     time.Time            // a session's first reading counts as a change
	unavailable map[string]time.Time // when each queue last had an outage
}

func (h *stability) note(source *view) {
	now, recent := time.Now(), map[string]time.Time{}
	if !h.nodes.Equal(source.nodes) && (h.nodes.IsCluster() || source.nodes.IsCluster()) {
		h.changed = now
	}
	for name, at := range h.unavailable {
		if now.Sub(at) < stableTime {
			recent[name] = at
		}
	}
	for name := range source.queues {
		if source.outage(name) != "" {
			recent[name] = now
		} else if !source.nodes.IsCluster() { // a single node's responses do not lag
			delete(recent, name)
		}
	}
	h.nodes, h.unavailable = source.nodes, recent
}

// trusts reports whether the source's responses about a queue are reliable. For "", it checks only
// the nodes.
func (h *stability) trusts(queue string) bool {
	return time.Since(h.changed) >= stableTime && h.nodes.Split() == "" && h.unavailable[queue].IsZero()
}

// allows reports whether a deletion is safe. A node that is down may have the only record of a
// durable object, or a quorum queue's consumers.
func (h *stability) allows(c change) bool {
	needsAllNodes := c.binding == nil && c.isDurable && !c.isTemporary() || c.queue != nil && c.queue.Type == "quorum"
	return h.trusts(c.queueName()) && (!needsAllNodes || h.nodes.Problem() == "")
}

// queueName returns the name of a queue or of a binding's queue, and otherwise "".
func (o object) queueName() string {
	switch {
	case o.queue != nil:
		return o.queue.Name
	case o.binding != nil && o.binding.DestinationType == "queue":
		return o.binding.Destination
	}
	return ""
}

// confirmDeletions returns the planned deletions that no outage can have caused. A node may have
// failed or returned since the scan began, so it lists a cluster again after the queues responded.
func (s *session) confirmDeletions(ctx context.Context, planned []change) ([]change, error) {
	postponed := map[string]bool{}
	isUnsafe := func(c change) bool {
		is := !s.stability.allows(c)
		if is && c.isDurable {
			postponed[c.queueName()] = true
		}
		return is
	}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.postponed = postponed
	}()
	deletions, err := s.withoutDownQueues(s.withoutHeldQueues(ctx, slices.DeleteFunc(planned, isUnsafe)))
	if err != nil || len(deletions) == 0 || !s.stability.nodes.IsCluster() {
		return deletions, err
	}
	for _, c := range deletions {
		delete(s.leaders, c.queueName())
	}
	again, err := s.viewSource(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(deletions, func(c change) bool { return isUnsafe(c) || c.on == here && again.has(c.item) }), nil
}

// viewSource lists the source, and records and reports the state of its nodes.
func (s *session) viewSource(ctx context.Context) (*view, error) {
	source, err := s.view(ctx, there)
	if err != nil {
		return nil, err
	}
	if problem := source.nodes.Problem(); problem != "" && s.stability.nodes.Problem() == "" {
		s.Warn(problem)
	}
	s.checkLeaders(ctx, source)
	s.stability.note(source)
	s.counter.isImpatient = source.nodes.IsCluster()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes, s.outages = source.nodes, map[string]string{}
	for name := range s.stability.unavailable {
		s.outages[name] = source.outage(name)
	}
	return source, nil
}

// outageBlocker returns why a queue's state at the source is unknown, or "". It is called with
// vhost.mu held.
func (v *vhost) outageBlocker(q *queue) (reason string) {
	switch {
	case q.isSilent:
		reason = "the queue does not respond at the source; check its node"
	case v.postponed[q.name]:
		reason = "one broker lacks the queue or a binding, and the importer deletes nothing until the source's nodes are up and stable"
	case q.mayCountDead && q.counts[there].consumers > 0 && !v.IsHere(q.name):
		reason = "the source may still count consumers on a stopped node, and does not list them; start that node, or name the queue in -here"
	}
	return cmp.Or(v.outages[q.name], reason)
}

// unknownRoutes returns why no exchange's destinations are certain, or "". The bindings of a
// classic queue are unknown if it has been down since this importer started. It is called with
// vhost.mu held.
func (v *vhost) unknownRoutes() string {
	for _, name := range slices.Sorted(maps.Keys(v.outages)) {
		if q := v.queues[name]; q != nil && v.outages[name] != "" && !q.isQuorum && q.counted.IsZero() {
			return fmt.Sprintf("it may route to queue '%s', whose bindings are unknown: %s", name, v.outages[name])
		}
	}
	return ""
}
