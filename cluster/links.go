package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// NATS does not forward messages between servers. Two nodes with a broken link would consider each
// other dead, even if both can write. Nodes that hear both therefore relay their heartbeats. One
// hop is enough, because every node that can write reaches the replicated log's leader.
//
// With relaying, a heartbeat no longer proves that a node can write. While any link is broken, all
// nodes therefore make test writes. A node whose writes fail is called stranded, and expires
// despite its heartbeats.

const (
	// missAfter is how long a node goes without a direct heartbeat before it asks for relayed ones.
	missAfter = 3 * beatEvery
	// cutAfter is how long two running nodes must miss each other's heartbeats before their link
	// counts as broken. It exceeds the time for which a dead node still appears to be running.
	cutAfter = quietAfter/2 + beatEvery
	// tryEvery is the interval between test writes while a link is broken.
	tryEvery = time.Second
)

// link identifies the connection between two nodes, by their sorted names.
type link [2]string

func linkOf(a, b string) link { return link{min(a, b), max(a, b)} }

func (l link) has(node string) bool { return l[0] == node || l[1] == node }

// hearsDirectly reports whether a node's heartbeat recently arrived without a relay. Unlike a
// situation, it also covers nodes that have not joined yet, as relaying requires. The caller holds
// the lock.
func (v *clusterView) hearsDirectly(name string, now time.Time) bool {
	return v.age(name, v.contact(name).direct, now) < missAfter
}

// missed returns the members that this node does not hear directly.
func (s situation) missed() []string {
	return s.names(func(p peerState) bool { return !p.isNeighbour() })
}

// shouldRelay reports whether a heartbeat arrived directly and a directly connected peer cannot
// receive it. A report from either end of the broken link is enough, because older releases do not
// report missing peers.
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

// noteCuts records which links between running nodes are broken, and since when.
func (v *clusterView) noteCuts(now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	// The limit is shorter than that of peerState.isRunning, so that a dead node is not mistaken
	// for a broken link.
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

// cutLinks returns the links that have been broken for longer than delayed heartbeats could
// explain. The caller holds the lock.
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
// link's state is uncertain, such as just after startup.
func (n *Node) CutLinks() (pairs [][2]string, known bool) {
	s := n.situation(time.Now())
	for _, l := range s.cuts {
		pairs = append(pairs, l)
	}
	return pairs, !s.hasSuspectLinks()
}

// hasSuspectLinks reports whether two members that may both be running miss each other's
// heartbeats, although their link does not count as broken yet.
func (s situation) hasSuspectLinks() bool {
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

// isStranded reports whether this node has a broken link and its writes are stuck. With all links
// intact, stuck writes only mean that the node is slow.
func (s situation) isStranded(stuck time.Duration) bool {
	return s.lacksLink(s.self.Node) && stuck >= quietAfter
}

// fenced returns the epochs of stranded nodes that have expired but are still running. Such a node
// cannot learn of its expiry from the replicated log, and would keep sending Kafka clients to the
// wrong nodes.
func (s situation) fenced() (epochs []nodeEpoch) {
	for _, p := range s.peers {
		if !p.Live && p.beat.Stranded && p.beatIsCurrent() && p.isHeard() {
			epochs = append(epochs, nodeEpoch{p.Name, p.Epoch})
		}
	}
	return epochs
}

// mayBeUnableToWrite reports whether a link between nodes is broken, or the link to external NATS
// may be.
func (s situation) mayBeUnableToWrite() bool {
	isMissed := func(p peerState) bool { return p.Live && !p.isHeard() }
	return len(s.cuts) > 0 || s.isExternal && slices.ContainsFunc(s.peers, isMissed)
}

// tryWritingWhileCut makes test writes while a link is broken, so that even an idle node learns
// whether it can write.
func (n *Node) tryWritingWhileCut() {
	n.every(tryEvery, func() {
		now := time.Now()
		if !n.situation(now).mayBeUnableToWrite() || n.replicated.out.stuckFor(now) > 0 {
			return
		}
		ctx, cancel := context.WithTimeout(n.ctx, tryEvery)
		defer cancel()
		n.store.CatchUp(ctx) // the sender keeps retrying, and stuckFor shows the result
	})
}

func (s situation) linkWarnings() (warnings []string) {
	for _, l := range s.cuts {
		warnings = append(warnings, fmt.Sprintf("the nodes '%s' and '%s' are running and do not reach each other: "+
			"fix the network between them", l[0], l[1]))
	}
	return warnings
}
