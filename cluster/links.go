package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// NATS carries a message over one link only. Two nodes whose link is cut would take each other for
// dead, although both may reach the replicated log. So the nodes that hear both relay their beats.
// A node that can write reaches the replicated log's leader, so one relay is enough between any two
// such nodes.
//
// Being heard then does not prove that a node can write. While a link is cut, all nodes try it, and
// the beats of a node that fails do not keep it a member.

const (
	// missAfter is how long a node goes without a direct beat before it asks for relayed ones.
	missAfter = 3 * beatEvery
	// cutAfter is for how long running nodes must miss each other before their link counts as cut. It
	// outlasts the time for which a node that has died still counts as running.
	cutAfter = quietAfter/2 + beatEvery
	// tryEvery is how often a node tries the replicated log while a link is cut.
	tryEvery = time.Second
)

// link is the connection of two nodes, whose names are sorted.
type link [2]string

func linkOf(a, b string) link { return link{min(a, b), max(a, b)} }

func (l link) has(node string) bool { return l[0] == node || l[1] == node }

// hearsDirectly reports whether a direct beat of a node has come lately. Relaying needs that of
// nodes that are no members yet, which a situation lacks. The lock is held.
func (v *clusterView) hearsDirectly(name string, now time.Time) bool {
	return v.age(name, v.contact(name).direct, now) < missAfter
}

// missed returns the members that this node does not hear directly.
func (s situation) missed() []string {
	return s.names(func(p peerState) bool { return !p.isNeighbour() })
}

// shouldRelay reports whether a beat has come directly, and a neighbour of this node lacks it. A
// node of an earlier release does not say whom it misses, so the word of either end counts.
func (v *clusterView) shouldRelay(b *beat, now time.Time) bool {
	if b.Via != "" || b.Node == v.self {
		return false
	}
	for name, other := range v.contacts {
		isNeighbour := name != v.self && !other.direct.IsZero() && v.hearsDirectly(name, now)
		if isNeighbour && (slices.Contains(other.beat.Misses, b.Node) || slices.Contains(b.Misses, name)) {
			return true
		}
	}
	return false
}

// noteCuts records since when running nodes have missed each other.
func (v *clusterView) noteCuts(now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	// The limit is shorter than that of peerState.isRunning, so that a death is not taken for a cut.
	wasJustHeard := func(name string) bool {
		c := v.contacts[name]
		return c != nil && now.Sub(c.heard) < quietAfter/2 && !c.hasEnded()
	}
	cuts := map[link]time.Time{}
	for name, c := range v.contacts {
		for _, missed := range c.beat.Misses {
			if l := linkOf(name, missed); wasJustHeard(name) && wasJustHeard(missed) {
				cuts[l] = cmp.Or(v.cuts[l], now)
			}
		}
	}
	v.cuts = cuts
}

// cutLinks returns the links that have been cut for longer than late beats can explain. The lock
// is held.
func (v *clusterView) cutLinks(now time.Time) (links []link) {
	for l, since := range v.cuts {
		if now.Sub(since) >= cutAfter {
			links = append(links, l)
		}
	}
	slices.SortFunc(links, func(a, b link) int { return slices.Compare(a[:], b[:]) })
	return links
}

// CutLinks returns the pairs of running nodes that do not reach each other. known is false while a
// link is in doubt, as it is when this node has just started.
func (n *Node) CutLinks() (pairs [][2]string, known bool) {
	s := n.situation(time.Now())
	for _, l := range s.cuts {
		pairs = append(pairs, l)
	}
	return pairs, !s.doubtsLinks()
}

// doubtsLinks reports whether beats are missing between two members that may both be running, and
// whose link does not count as cut yet.
func (s situation) doubtsLinks() bool {
	mayRun := func(p peerState) bool { return p.Live && p.isHeard() }
	for _, a := range s.peers {
		for _, b := range s.peers {
			misses := slices.Contains(a.beat.Misses, b.Name)
			if a.Name == s.self.Node && b.Name != s.self.Node {
				misses = s.now.Sub(b.direct) >= missAfter
			}
			if misses && mayRun(a) && mayRun(b) && !slices.Contains(s.cuts, linkOf(a.Name, b.Name)) {
				return true
			}
		}
	}
	return false
}

func (s situation) lacksLink(node string) bool {
	return slices.ContainsFunc(s.cuts, func(l link) bool { return l.has(node) })
}

// isStranded reports whether this node lacks a link, and its writes make no progress. A node with
// all its links is merely slow.
func (s situation) isStranded(stuck time.Duration) bool {
	return s.lacksLink(s.self.Node) && stuck >= quietAfter
}

// fenced returns the epochs of stranded nodes that were declared gone and still run. Such a node
// cannot read that in the replicated log, and would keep sending Kafka clients to the wrong nodes.
func (s situation) fenced() (epochs []leaderRef) {
	for _, p := range s.peers {
		if !p.Live && p.beat.Stranded && p.beatIsCurrent() && p.isHeard() {
			epochs = append(epochs, leaderRef{p.Name, p.Epoch})
		}
	}
	return epochs
}

// mayBeUnableToWrite reports whether a link is cut, or that to an external NATS may be.
func (s situation) mayBeUnableToWrite() bool {
	isMissed := func(p peerState) bool { return p.Live && !p.isHeard() }
	return len(s.cuts) > 0 || s.isExternal && slices.ContainsFunc(s.peers, isMissed)
}

// tryWritingWhileCut makes an idle node find out whether it can still write.
func (n *Node) tryWritingWhileCut() {
	n.every(tryEvery, func() {
		now := time.Now()
		if !n.situation(now).mayBeUnableToWrite() || n.replicated.out.stuckFor(now) > 0 {
			return
		}
		ctx, cancel := context.WithTimeout(n.ctx, tryEvery)
		defer cancel()
		n.store.CatchUp(ctx) // the sender keeps sending it, and stuckFor tells the outcome
	})
}

func (s situation) linkWarnings() (warnings []string) {
	for _, l := range s.cuts {
		warnings = append(warnings, fmt.Sprintf("the nodes '%s' and '%s' are running and do not reach each other: "+
			"fix the network between them", l[0], l[1]))
	}
	return warnings
}
