package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// removeServers removes voters that are not running and belong to no member. They are left by lost
// disks, removed nodes and processes that never joined, and would otherwise raise the quorum
// forever. Each call rereads the Raft groups instead of trusting earlier responses.
func (n *Node) removeServers() {
	voters := n.p.b.voters()
	if len(voters) == 0 {
		return
	}
	followers, err := n.p.streamFollowers(n.ctx)
	if err != nil {
		return // an election is in progress
	}
	connected, err := n.p.b.connected()
	if err != nil {
		return
	}
	all := slices.AppendSeq(followers, maps.Keys(voters))
	dead := deadVoters(all, n.Members(), connected)
	for _, id := range dead {
		if !slices.Contains(n.deadVoters, id) {
			continue // one round of grace, for a server that is restarting
		}
		remove := n.p.removeVoter
		if _, votes := voters[id]; !votes {
			remove = n.p.removeStreamFollower
		}
		name := cmp.Or(voters[id], string(id))
		if err := remove(n.ctx, id); err != nil {
			n.o.log.Warnf("cannot remove the unused NATS server '%s' from the voters; will retry: %v", name, err)
			break
		}
		n.o.log.Infof("removed the NATS server '%s' from the voters, because no member uses it", name)
	}
	n.deadVoters = dead
	n.forgetServers(dead)
}

// deadVoters returns the distinct voters that are disconnected and belong to no member.
func deadVoters(voters []natsd.VoterID, members []Member, connected map[natsd.VoterID]bool) []natsd.VoterID {
	dead := slices.DeleteFunc(slices.Clone(voters), func(id natsd.VoterID) bool {
		return connected[id] || slices.ContainsFunc(members, func(m Member) bool { return natsd.VoterOf(m.Server) == id })
	})
	slices.Sort(dead)
	return slices.Compact(dead)
}

// forgetServers deletes the keys that mark servers as replaced, except for dead voters. A leader
// running the first release removes every server that has such a key.
func (n *Node) forgetServers(dead []natsd.VoterID) {
	var ops []logstore.Op
	n.store.Scan(roster.ServerPrefix, func(key string, _ []byte) bool {
		if !slices.Contains(dead, natsd.VoterOf(strings.TrimPrefix(key, roster.ServerPrefix))) {
			ops = append(ops, logstore.Remove(key))
		}
		return true
	})
	if len(ops) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, apiTimeout)
	defer cancel()
	n.store.Commit(ctx, logstore.Txn{Do: ops}) // a failure is retried in the next round
}
