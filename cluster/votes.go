package cluster

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// NATS makes every server that connects a voter in the meta group. In a three-node cluster, the
// replacement for a lost disk would become a fourth voter. If it then failed, the two healthy nodes
// would lack the quorum to remove a voter. Once a cluster exists, the nodes therefore add voters
// themselves: only members, and only after dead voters are removed.

// manageVoters stops the embedded server from adding voters automatically. It does nothing until
// the node has joined, because creating a cluster relies on that behaviour. The server must also be
// a voter already, or it would apply no entries.
func (b *natsServer) manageVoters() {
	if b.srv == nil || !b.joined.Load() || b.managesVoters.Load() {
		return
	}
	if meta := b.metaNode(); isVoter(meta) && !isBlank(meta) {
		b.managesVoters.Store(natsd.SetManaged(meta, true))
	}
}

// isVoter reports whether the embedded server has a vote in a group, which may be nil.
func isVoter(group server.RaftNode) bool {
	return group != nil && slices.Contains(group.PeerNames(), group.ID())
}

// addVoters adds the members' servers as voters, whenever the embedded server leads the meta group.
// It also corrects a group size that NATS has guessed too low; see keepQuorum.
func (n *Node) addVoters() {
	b := n.p.b
	if b.srv == nil {
		return
	}
	n.every(beatEvery, func() {
		b.manageVoters()
		meta := b.metaNode()
		if meta == nil || !meta.Leader() {
			return
		}
		var voters []natsd.VoterID
		for _, id := range meta.VotingPeerNames() {
			voters = append(voters, natsd.VoterID(id))
		}
		members := n.Members()
		next := slices.IndexFunc(members, func(m Member) bool {
			id := natsd.VoterOf(m.Server)
			return m.Live && !slices.Contains(voters, id) && meta.IsFollowerCaughtUp(string(id))
		})
		// The size is read first, so that a removal in between cannot make it seem too small.
		size, peers := meta.ClusterSize(), len(meta.PeerNames())
		if next < 0 && size >= peers {
			return
		}
		switch connected, err := b.connected(); {
		case err != nil, len(deadVoters(voters, members, connected)) > 0:
		case size < peers:
			meta.AdjustClusterSize(peers) // a failure is retried in the next round
		default:
			// The next round repeats a failed proposal.
			meta.ProposeAddPeer(string(natsd.VoterOf(members[next].Server)))
		}
	})
}

// keepQuorum stops NATS from re-estimating the size of an established meta group. Until a server
// has seen a leader, a discovery server (scout.go) makes NATS assume that some seeds lack
// JetStream. It then shrinks the group to the servers seen so far, so two of five could form a
// quorum. A group that may be tied keeps this behaviour, because it has no other way to elect a
// leader.
func (b *natsServer) keepQuorum(seeds int) {
	if b.managesVoters.Load() && !mayBeTied(len(b.voters()), seeds) {
		natsd.SetHadLeader(b.metaNode())
	}
}

// mayBeTied reports whether an older release may have added an extra voter, so that a majority of
// the nodes holds only half of the votes.
func mayBeTied(voters, seeds int) bool { return voters > seeds && voters%2 == 0 }

// isTied reports whether the meta group may have an extra voter, and exactly half of the voters are
// reachable.
func (b *natsServer) isTied(seeds int, voters map[natsd.VoterID]string) bool {
	if !mayBeTied(len(voters), seeds) {
		return false
	}
	connected, _ := b.connected() // on error, count no servers
	return 2*countReached(voters, connected) == len(voters)
}

// tieAdvice tells the operator how to give a tied meta group a leader again.
const tieAdvice = "start the stopped nodes as they are; if that does not help and a replacement " +
	"has ended before it joined, restart a running node, and then start the replacement with an empty data directory"

// tieWarnings returns a warning if voters that belong to no member prevent a quorum.
func (n *Node) tieWarnings() []string {
	b := n.p.b
	if voters := b.voters(); !b.isTied(len(n.o.Seeds), voters) || len(voters) <= len(n.Members()) {
		return nil
	}
	return []string{"half of the votes are missing, because a server that never joined has kept its vote: " + tieAdvice}
}
