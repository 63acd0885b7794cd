package cluster

import (
	"cmp"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// syncSample is an immutable snapshot of the members' replication state.
type syncSample struct {
	// inSync maps each member that counts toward every quorum to its epoch. The epoch keeps a
	// member that has restarted since the sample from counting.
	inSync  map[string]uint64
	holders []string // members with a replica; nil with external NATS
}

// next computes a new sample from a status. s may be nil. While the replicated log does not answer,
// the holders stay the same and no member becomes in sync.
func (s *syncSample) next(st *Status, stream *jetstream.StreamInfo, embedded bool) *syncSample {
	before := cmp.Or(s, &syncSample{})
	next, missing := &syncSample{map[string]uint64{}, before.holders}, nodeQuorum(st.Members).missing
	unplaced := 0 // replicas not assigned to any member, as after a disk loss
	if embedded && hasLeader(stream) {
		next.holders = slices.DeleteFunc(slices.Clone(st.Order.Holders), func(name string) bool {
			return !slices.ContainsFunc(st.Members, func(m MemberStatus) bool { return m.Name == name })
		})
		if len(st.Order.Holders) > 0 { // a stream on a standalone NATS server lists no holders
			unplaced = targetReplicas(&stream.Config) - len(next.holders)
		}
	}
	for _, m := range st.Members {
		isBehind := slices.Contains(st.Order.Behind, m.Server)
		if !hasLeader(stream) {
			isBehind = !before.has(m.Member)
		} else if unplaced > 0 && !slices.Contains(next.holders, m.Name) {
			// Until the replica is assigned, count this member as an out-of-sync holder.
			isBehind, unplaced, next.holders = true, unplaced-1, append(next.holders, m.Name)
		}
		if !slices.Contains(missing, m.Name) && !(embedded && isBehind) {
			next.inSync[m.Name] = m.Epoch
		}
	}
	return next
}

func (s *syncSample) has(m Member) bool {
	epoch, ok := s.inSync[m.Name]
	return ok && m.Live && epoch == m.Epoch
}

// Replication returns the intended number of copies of the replicated log, the members that hold
// one, and the members that count toward every majority. It does not wait, so the lists can be a
// few seconds old.
func (n *Node) Replication() (copies int, holders, inSync []Member) {
	if s := n.synced.Load(); s != nil {
		for _, m := range n.Members() {
			if slices.Contains(s.holders, m.Name) {
				holders = append(holders, m)
			}
			if s.has(m) {
				inSync = append(inSync, m)
			}
		}
	}
	return cmp.Or(int(n.targetReplicas.Load()), n.o.Replicas), holders, inSync
}
