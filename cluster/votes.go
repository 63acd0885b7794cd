package cluster

import "slices"

// NATS gives a vote in the meta group to every server that connects. The successor of a lost disk
// would be the fourth voter of three nodes, and if it ended then, the two sound nodes would lack
// the majority that can take a vote away. So once a cluster has begun, its nodes give the votes:
// only to members, and only after the votes of dead servers are gone.

// takeOverVotes stops the embedded server from giving votes by itself when it leads. That waits
// until the node has joined, because the founding of a cluster needs voters. It also waits until
// the server votes, because it would apply nothing before.
func (b *broker) takeOverVotes() {
	if b.srv == nil || !b.joined.Load() || b.givesVotes.Load() {
		return
	}
	meta := b.metaNode()
	if meta != nil && !isBlank(meta) && slices.Contains(meta.PeerNames(), meta.ID()) {
		b.givesVotes.Store(setManaged(meta, true))
	}
}

// giveVotes makes voters of the members' servers, whenever the embedded server leads the meta
// group.
func (n *Node) giveVotes() {
	b := n.p.b
	if b.srv == nil {
		return
	}
	n.every(beatEvery, func() {
		b.takeOverVotes()
		meta := b.metaNode()
		if meta == nil || !meta.Leader() {
			return
		}
		var voters []voterID
		for _, id := range meta.VotingPeerNames() {
			voters = append(voters, voterID(id))
		}
		members := n.Members()
		next := slices.IndexFunc(members, func(m Member) bool {
			id := voterOf(m.Server)
			return m.Live && !slices.Contains(voters, id) && meta.IsFollowerCaughtUp(string(id))
		})
		if next < 0 {
			return
		}
		connected, err := b.connected()
		if err == nil && len(deadVoters(voters, members, connected)) == 0 {
			meta.ProposeAddPeer(string(voterOf(members[next].Server))) // the next round does it again
		}
	})
}
