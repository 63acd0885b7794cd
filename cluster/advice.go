package cluster

import "context"

// A recovery stops all nodes and may lose confirmed messages. Log messages therefore suggest one
// only if the reachable nodes cannot continue on their own.

// recoverAdvice is appended to messages about failures that the cluster may not recover from by
// itself.
const recoverAdvice = "stop all nodes and see 'polylog cluster recover -h'"

// refoundingAdvice returns extra advice for a local log that does not belong to the replicated log.
// With external NATS, the local log may hold the real data, because an empty node can create a new
// cluster on its own.
func (o *Options) refoundingAdvice() string {
	if len(o.External) == 0 {
		return ""
	}
	return "; if an empty node created the cluster before this node started, " +
		"keep this log, and see \"Mistakes\" in docs/operate/recovery.md"
}

// timeoutCause returns the likely reason why JetStream is not responding.
func (o *Options) timeoutCause(ctx context.Context) string {
	if o.isTied != nil && o.isTied() {
		return "no answer yet; only half of the voters are running: " + tieAdvice + "; if " +
			"half of all nodes are permanently lost, " + recoverAdvice
	}
	if o.lacksMajority != nil && o.lacksMajority(ctx) {
		return "no answer yet; a majority of the nodes must be running and elect a " +
			"leader; if the majority is permanently lost, " + recoverAdvice
	}
	return "no answer yet; the nodes of cluster.seeds are still starting, or slow, or have not elected a leader"
}

// lacksMajority reports whether the cluster has a replicated log, and too few of its voters answer.
func (p *Peer) lacksMajority(ctx context.Context) bool {
	if p.b.srv == nil {
		return !p.b.nc.IsConnected()
	}
	seeds := len(p.o.Seeds)
	if voters := p.b.voters(); p.b.joined.Load() && len(voters) > 0 {
		return !p.b.reachesMajority(seeds, voters)
	}
	all, err := sayHello(ctx, p.b.nc, &p.o, helloWait)
	return err == nil && seemsWithoutQuorum(all, seeds)
}

// seemsWithoutQuorum estimates quorum loss for a node that does not know the voters. It reports
// whether a cluster exists, but the responding nodes that may belong to it are not a majority of
// the seeds.
func seemsWithoutQuorum(all []greeting, seeds int) bool {
	following, unknown := 0, 0
	for _, g := range all {
		switch {
		case g.JoinInfo != nil:
			return false
		case g.Identity != "":
			following++
		case !g.Ready: // the node has not read its log yet
			unknown++
		}
	}
	return following > 0 && 2*(following+unknown) <= seeds
}

// hasWritablePeer reports whether another node answers as a member that accepts writes.
func (p *Peer) hasWritablePeer(ctx context.Context) bool {
	all, _ := sayHello(ctx, p.b.nc, &p.o, helloWait) // without a connection, no node answers
	for _, g := range all {
		if g.JoinInfo != nil && g.Process != p.id {
			return true
		}
	}
	return false
}
