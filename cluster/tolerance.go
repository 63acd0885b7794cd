package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// Tolerance is how many more arbitrary nodes can fail without stopping writes.
type Tolerance struct {
	Failures int `json:"failures"`
	// Reasons has one line for each majority that a write needs.
	Reasons []string `json:"reasons"`
}

// lagMax is the replica lag, in entries, that can be explained by entries in flight.
const lagMax = 2 * windowChunks

// quorum is a group of nodes, voters or replicas, of which a minimum number must be available.
type quorum struct {
	what          string // description, printed after "2 of 3"
	total, needed int
	missing       []string
}

func majorityOf(total int, what string) quorum {
	return quorum{what: what, total: total, needed: total/2 + 1}
}

func (q quorum) String() string {
	s := fmt.Sprintf("%d of %d %s, %d needed", q.total-len(q.missing), q.total, q.what, q.needed)
	if len(q.missing) > 0 {
		s += "; missing: " + strings.Join(slices.Sorted(slices.Values(q.missing)), ", ")
	}
	return s
}

// toleranceOf computes the fault tolerance from a status. stream is nil if the replicated log did
// not answer. voters are the members of JetStream's meta group; embedded is false if NATS is
// external.
func toleranceOf(st *Status, stream *jetstream.StreamInfo, voters map[natsd.VoterID]string, embedded bool) Tolerance {
	nodes := nodeQuorum(st.Members)
	quorums := []quorum{nodes}
	if embedded {
		quorums = append(quorums, voterQuorum(voters, st.Members))
	} else {
		quorums[0].needed = 1
	}
	t := Tolerance{Failures: nodes.total}
	if !hasLeader(stream) {
		t = Tolerance{Reasons: []string{"the replicated log has no leader, or does not answer"}}
	} else {
		quorums = append(quorums, copyQuorum(stream, st.Members))
	}
	if st.Unavailable != "" {
		t = Tolerance{Reasons: append(t.Reasons, "this node takes no writes")}
	}
	for _, q := range quorums {
		t.Failures = max(0, min(t.Failures, q.total-len(q.missing)-q.needed))
		t.Reasons = append(t.Reasons, q.String())
	}
	return t
}

// IsHeard reports whether the member was heard from recently enough to count toward quorum.
func (m *MemberStatus) IsHeard() bool { return m.SilentMillis < quietAfter.Milliseconds() }

func hasLeader(stream *jetstream.StreamInfo) bool {
	return stream != nil && (stream.Cluster == nil || stream.Cluster.Leader != "")
}

func nodeQuorum(members []MemberStatus) quorum {
	q := majorityOf(len(members), "nodes are live")
	for _, m := range members {
		if !m.Live || !m.IsHeard() || m.Phase != "" {
			q.missing = append(q.missing, m.Name)
		}
	}
	return q
}

func voterQuorum(voters map[natsd.VoterID]string, members []MemberStatus) quorum {
	q := majorityOf(len(voters), "voting servers are heard")
	for id, name := range voters {
		i := slices.IndexFunc(members, func(m MemberStatus) bool { return natsd.VoterOf(m.Server) == id })
		if i < 0 {
			q.missing = append(q.missing, cmp.Or(name, string(id)))
		} else if !members[i].IsHeard() {
			q.missing = append(q.missing, members[i].Server)
		}
	}
	return q
}

func copyQuorum(stream *jetstream.StreamInfo, members []MemberStatus) quorum {
	var followers []*jetstream.PeerInfo
	if stream.Cluster != nil {
		followers = stream.Cluster.Replicas
	}
	q := majorityOf(1+len(followers), "copies of the replicated log are up to date")
	for _, f := range followers {
		name, keepsUp := f.Name, f.Current || f.Active > 0 && f.Lag <= lagMax
		if i := slices.IndexFunc(members, func(m MemberStatus) bool { return natsd.IsServer(f, m.Server) }); i >= 0 {
			name, keepsUp = members[i].Server, keepsUp && !members[i].paused
		}
		if f.Offline || f.Active >= quietAfter || !keepsUp {
			q.missing = append(q.missing, name)
		}
	}
	return q
}

// holdersOf returns OrderStatus.Holders, sorted. It is nil while the stream has no leader, because
// the list would lack the server that has answered.
func holdersOf(stream *jetstream.StreamInfo, members []MemberStatus) []string {
	holders := replicaServers(stream)
	for i, name := range holders {
		for _, m := range members {
			if natsd.IsServer(&jetstream.PeerInfo{Name: name}, m.Server) {
				holders[i] = m.Name
			}
		}
	}
	slices.Sort(holders)
	return holders
}

// watchHealth keeps Stats.Tolerates, Replication and the warning about copies up to date,
// because their callers must not wait for the stream.
func (n *Node) watchHealth() {
	note := func() {
		st, info := n.health(n.ctx)
		n.tolerates.Store(int64(st.Tolerates.Failures))
		if info != nil {
			n.targetReplicas.Store(int32(targetReplicas(&info.Config)))
		}
	}
	note()
	n.every(quietAfter, note)
}
