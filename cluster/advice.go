package cluster

import "context"

// A recovery stops all nodes and may lose confirmed messages. So the log advises one only when the
// nodes that answer cannot go on by themselves.

// recoverAdvice ends the messages about states that a cluster may not leave by itself.
const recoverAdvice = "stop all nodes and see 'polylog cluster recover -h'"

// refoundingAdvice ends the refusal of a log that is foreign to the replicated log. With an
// external NATS, that log may be the one that matters, because an empty node can found a cluster
// alone.
func (o *Options) refoundingAdvice() string {
	if len(o.External) == 0 {
		return ""
	}
	return "; if an empty node created the cluster before this node started, " +
		"keep this log, and see \"Mistakes\" in docs/recovery.md"
}

// whyUnanswered explains that JetStream is silent.
func (o *Options) whyUnanswered(ctx context.Context) string {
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
	return err == nil && tooFewFollow(all, seeds)
}

// tooFewFollow decides for a node that does not know the voters. It reports whether a node has a
// log that follows a replicated log, and those that have or may have one are no majority.
func tooFewFollow(all []greeting, seeds int) bool {
	following, unknown := 0, 0
	for _, g := range all {
		switch {
		case g.JoinInfo != nil:
			return false
		case g.Identity != "":
			following++
		case !g.Ready: // it has not looked at its log yet
			unknown++
		}
	}
	return following > 0 && 2*(following+unknown) <= seeds
}

// othersServe reports whether another node answers as a member that takes writes.
func (p *Peer) othersServe(ctx context.Context) bool {
	all, _ := sayHello(ctx, p.b.nc, &p.o, helloWait) // without a connection, no node answers
	for _, g := range all {
		if g.JoinInfo != nil && g.Process != p.id {
			return true
		}
	}
	return false
}
