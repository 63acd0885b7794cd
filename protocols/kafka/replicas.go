package kafka

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Kafka's tools read the number of replicas as configuration, and the ISR as health. Every node
// stores every topic, so any member can be listed as a replica. The lists are chosen so that a
// failure never changes their length, and is visible in the ISR at every factor above 1.

const minInSyncName = "min.insync.replicas"

// replication is an immutable description of the cluster's replicas for one response.
type replication struct {
	// members are the ids of all brokers, ascending. As in Kafka, brokers that are down count, so
	// that applications can create topics during a rolling restart.
	members         []int32
	holders, inSync []int32 // see Options.Replication
	copies          int     // number of replicas of the replicated log
}

func (s *Server) replication(conn net.Conn) *replication { return s.replicationOf(s.brokers(conn)) }

func (s *Server) replicationOf(live []Broker) *replication {
	var ids []int32
	for _, b := range live {
		ids = append(ids, b.ID)
	}
	if s.opts.Members != nil {
		ids = append(ids, s.opts.Members()...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	r := &replication{members: ids, inSync: ids, copies: len(ids)}
	if s.opts.Replication != nil {
		r.copies, r.holders, r.inSync = s.opts.Replication()
		r.copies = max(min(r.copies, len(ids)), 1)
	}
	if s.opts.Store.Available() != nil {
		r.inSync = nil
	}
	return r
}

func (r *replication) factor(t *topic.Topic) int {
	if requested := t.ReplicationFactor(); requested > 0 {
		return min(requested, len(r.members))
	}
	return r.copies
}

// majority returns the number of copies that a write waits for.
func (r *replication) majority() int { return r.copies/2 + 1 }

// warnOfFactor logs a requested factor that suggests more durability than the cluster has.
func (s *Server) warnOfFactor(r *replication, name string, factor int) {
	if factor > r.copies {
		s.complain("kafka: topic %q has replication factor %d, but a write waits for only %d of %d replicas; see cluster.replicas",
			name, factor, r.majority(), r.copies)
	}
}

// warnOfMinimum is like warnOfFactor, for a value of min.insync.replicas, which may be empty.
func (s *Server) warnOfMinimum(r *replication, name, value string) {
	if n, err := strconv.Atoi(value); err == nil && n > r.majority() {
		s.complain("kafka: topic %q has %s=%d, which is not enforced: a write waits for %d of %d replicas; see cluster.replicas",
			name, minInSyncName, n, r.majority(), r.copies)
	}
}

// replicaSet holds a partition's replicas. The leader comes first in both the fields all and
// inSync. In all, it is followed by the offline replicas, and then by the other replicas that are
// out of sync.
type replicaSet struct{ all, inSync, offline []int32 }

// cut returns the set of the first n replicas. It allocates nothing (BenchmarkAllMetadata).
func (s *replicaSet) cut(n int) replicaSet {
	outOfSync := len(s.all) - len(s.inSync)
	return replicaSet{s.all[:n], s.inSync[:max(n-outOfSync, 1)], s.offline[:min(n-1, len(s.offline))]}
}

// placement is a layout with the replicas of each partition. It is built for one response.
type placement struct {
	*layout
	*replication
	sets []replicaSet // a set of all members for each leader in layout.ids
}

func (s *Server) placement(conn net.Conn) *placement {
	l := s.advisedLayout(conn)
	p := &placement{l, s.replicationOf(l.brokers), make([]replicaSet, len(l.ids))}
	for i, leader := range l.ids {
		p.sets[i] = p.arrange(leader, p.members)
	}
	return p
}

func (p *placement) replicas(t *topic.Topic, partition int32) replicaSet {
	leader := p.leaderOf(t, partition)
	if isClaims(t) { // other topics can omit a holder, so this one lists exactly the holders
		if i := slices.IndexFunc(p.holders, func(id int32) bool { return p.rank(id) == rankHolder }); i >= 0 {
			if p.rank(leader) != rankHolder {
				leader = p.holders[i]
			}
			return p.arrange(leader, p.holders)
		}
	}
	return p.sets[slices.Index(p.ids, leader)].cut(p.factor(t))
}

// These ranks order the followers in a list of replicas.
const (
	rankOffline = iota
	rankOutOfSync
	rankHolder
	rankOther
)

func (p *placement) rank(id int32) int {
	switch {
	case !slices.ContainsFunc(p.brokers, func(b Broker) bool { return b.ID == id }):
		return rankOffline
	case !p.has(id) || !slices.Contains(p.inSync, id):
		return rankOutOfSync
	case slices.Contains(p.holders, id):
		return rankHolder
	}
	return rankOther
}

// arrange returns the set of these brokers, which include the leader.
func (p *placement) arrange(leader int32, ids []int32) replicaSet {
	i := slices.Index(ids, leader)
	set := replicaSet{all: slices.Concat(ids[i:], ids[:i]), inSync: append(make([]int32, 0, len(ids)), leader), offline: []int32{}}
	followers := set.all[1:]
	slices.SortStableFunc(followers, func(a, b int32) int { return cmp.Compare(p.rank(a), p.rank(b)) })
	for _, id := range followers {
		switch p.rank(id) {
		case rankOffline:
			set.offline = append(set.offline, id)
		case rankHolder, rankOther:
			set.inSync = append(set.inSync, id)
		}
	}
	return set
}
