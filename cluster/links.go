package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// NATS carries a message over one link only. Two nodes whose link is cut would take each other for
// dead, although both may reach the order. So the nodes that hear both relay their beats. A node
// that can write reaches the order's leader, so one relay is enough between any two such nodes.
//
// Being heard then does not prove that a node can write. While a link is cut, all nodes try it, and
// the beats of a node that fails do not keep it a member.

const (
	// missAfter is how long a node goes without a direct beat before it asks for relayed ones.
	missAfter = 3 * beatEvery
	// tryEvery is how often a node tries the order while a link is cut.
	tryEvery = time.Second
)

// link is the connection of two nodes, whose names are sorted.
type link [2]string

func linkOf(a, b string) link { return link{min(a, b), max(a, b)} }

func (l link) has(node string) bool { return l[0] == node || l[1] == node }

// directSilence returns for how long a node was not heard over the link to it.
func (v *clusterView) directSilence(name string, now time.Time) time.Duration {
	return v.lasting(v.direct, name, now)
}

// missed returns the members that this node does not hear directly.
func (v *clusterView) missed(now time.Time) (names []string) {
	for _, m := range v.members {
		if v.directSilence(m.Name, now) >= missAfter {
			names = append(names, m.Name)
		}
	}
	return names
}

// shouldRelay reports whether a beat has come directly, and a neighbour of this node lacks it. A
// node of an earlier release does not say whom it misses, so the word of either end counts.
func (v *clusterView) shouldRelay(b *beat, now time.Time) bool {
	if b.Via != "" || b.Node == v.self {
		return false
	}
	for name, other := range v.beats {
		isNeighbour := name != v.self && v.directSilence(name, now) < missAfter
		if isNeighbour && (slices.Contains(other.Misses, b.Node) || slices.Contains(b.Misses, name)) {
			return true
		}
	}
	return false
}

// noteCuts records since when running nodes have missed each other.
func (v *clusterView) noteCuts(now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	isRunning := func(name string) bool { return !v.heard[name].IsZero() && now.Sub(v.heard[name]) < quietAfter/2 }
	cuts := map[link]time.Time{}
	for name, b := range v.beats {
		for _, missed := range b.Misses {
			if l := linkOf(name, missed); isRunning(name) && isRunning(missed) {
				cuts[l] = cmp.Or(v.cuts[l], now)
			}
		}
	}
	v.cuts = cuts
}

// cutLinks returns the links that have been cut for longer than late beats can explain.
func (v *clusterView) cutLinks(now time.Time) (links []link) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for l, since := range v.cuts {
		if now.Sub(since) >= quietAfter {
			links = append(links, l)
		}
	}
	slices.SortFunc(links, func(a, b link) int { return slices.Compare(a[:], b[:]) })
	return links
}

// CutLinks returns the pairs of running nodes that do not reach each other. known is false while a
// link is in doubt, as it is when this node has just started.
func (n *Node) CutLinks() (pairs [][2]string, known bool) {
	now := time.Now()
	cuts := n.view.cutLinks(now)
	for _, l := range cuts {
		pairs = append(pairs, l)
	}
	return pairs, !n.view.missesOtherLinks(cuts, now)
}

// missesOtherLinks reports whether beats are missing between two members that may both be running,
// apart from those of some links.
func (v *clusterView) missesOtherLinks(except []link, now time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	mayRun := func(m Member) bool { return m.Live && v.silence(m.Name, now) < quietAfter }
	for _, a := range v.members {
		for _, b := range v.members {
			misses := slices.Contains(v.beats[a.Name].Misses, b.Name)
			if a.Name == v.self && b.Name != v.self {
				misses = now.Sub(v.direct[b.Name]) >= missAfter
			}
			if misses && mayRun(a) && mayRun(b) && !slices.Contains(except, linkOf(a.Name, b.Name)) {
				return true
			}
		}
	}
	return false
}

// isStranded reports whether this node lacks a link, and its writes make no progress. A node with
// all its links is merely slow.
func (n *Node) isStranded(now time.Time) bool {
	isOwn := func(l link) bool { return l.has(n.o.Node) }
	return slices.ContainsFunc(n.view.cutLinks(now), isOwn) && n.order.out.stuckFor(now) >= quietAfter
}

// fenced returns the epochs of stranded nodes that were declared gone and still run. Such a node
// cannot read that in the order, and would keep sending Kafka clients to the wrong nodes.
func (v *clusterView) fenced(now time.Time) (epochs []leaderRef) {
	for _, m := range v.members {
		if b := v.beats[m.Name]; !m.Live && b.Stranded && b.Epoch == m.Epoch && v.silence(m.Name, now) < quietAfter {
			epochs = append(epochs, leaderRef{m.Name, m.Epoch})
		}
	}
	return epochs
}

// tryOrderWhileCut makes an idle node find out whether it can still write.
func (n *Node) tryOrderWhileCut() {
	n.every(tryEvery, func() {
		now := time.Now()
		if len(n.view.cutLinks(now)) == 0 || n.order.out.stuckFor(now) > 0 {
			return
		}
		ctx, cancel := context.WithTimeout(n.ctx, tryEvery)
		defer cancel()
		n.store.CatchUp(ctx) // the sender keeps sending it, and stuckFor tells the outcome
	})
}

func (n *Node) linkWarnings() (warnings []string) {
	for _, l := range n.view.cutLinks(time.Now()) {
		warnings = append(warnings, fmt.Sprintf("the nodes '%s' and '%s' are running and do not reach each other: "+
			"mend the network between them", l[0], l[1]))
	}
	return warnings
}
