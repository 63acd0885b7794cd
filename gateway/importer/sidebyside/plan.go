package sidebyside

import (
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
)

// goneAfter is how long an object must be missing on one broker before it counts as deleted. That
// takes two polls, because one poll's lists are not a consistent snapshot.
const goneAfter = 400 * time.Millisecond

// change creates or deletes an object on one broker.
type change struct {
	on   where
	item item
	object
}

// plan holds the changes that one poll makes.
type plan struct {
	exchanges, queues, bindings           []change // objects to create, in this order
	deletions                             []change
	proxyQueueBindings, proxyQueueUnbinds []change
	expired                               map[item]bool // the queues that are created because they have expired
}

// usage describes how the remaining copy of a queue is used.
type usage struct {
	count
	isKnown bool // the queue was counted in this poll, and the importer has no consumer on it
	// hasExpired means that the other copy may have expired. isUsed then means that this copy is still
	// needed: the source still has it, or a local client has used it since the source last had it.
	hasExpired, isUsed bool
	lingers            bool // see queue.lingers
	isOrphan           bool // the queue belongs to a Polylog shovel that was deleted
}

// planner compares both brokers with the agreed state. It does no I/O.
type planner struct {
	agreed *agreed
	missed map[item]time.Time // since when one broker has lacked an agreed object
	lastOn map[item]where     // the broker that had such an object at the last poll
	madeOn map[item]where     // the broker on which the last poll created an object
	// restored are the queues whose deletion was refused.
	restored map[item]bool
	// stale holds the objects from before a -finish that the last plan did not restore.
	stale []conflict
	// written counts the consecutive polls that have created a binding without reading it back.
	// It has an entry for each binding of the last plan.
	written map[item]int
	// isUndecided means that the last plan neither restored nor deleted a queue that one broker lacks.
	isUndecided bool
}

// planning holds the state while one plan is computed.
type planning struct {
	plan
	views   [2]*view
	created [2]map[item]bool // the exchanges and queues that the plan creates
}

// plan computes the changes, and updates the agreed state with what it sees.
func (p *planner) plan(views [2]*view, now time.Time, use func(where, string) usage) plan {
	lone, past := p.compare(views, now)
	isGone := func(c change) bool { return p.agreed.has(c.version) && now.Sub(p.missed[c.item]) >= goneAfter }
	g := &planning{plan: plan{expired: map[item]bool{}}, views: views, created: [2]map[item]bool{{}, {}}}
	p.isUndecided = false
	for _, c := range lone {
		lacks := c.on.other()
		switch {
		case past[c.item] && (c.queue == nil || use(c.on, c.queue.Name).consumers == 0):
		case c.exchange != nil && !p.agreed.has(c.version):
			g.createExchange(lacks, c.exchange.Name)
		case c.queue == nil:
		case views[lacks].classes[c.queue.Name] != absent: // this is a conflict, and its end must not look like a deletion
			p.agreed.remove(c.version)
		case !p.agreed.has(c.version), p.restored[c.item]:
			g.createQueue(c)
		case isGone(c):
			u := use(c.on, c.queue.Name)
			u.isOrphan = p.agreed.has(shovelItem(c.queue.Name)) && !slices.Contains(views[here].shovelQueues, c.queue.Name)
			g.settleQueue(c, u)
		default:
			p.isUndecided = true
		}
	}
	clear(p.restored)
	g.planProxyQueues()
	for _, c := range lone { // a new binding needs its exchanges
		if b := c.binding; b != nil && g.hasQueueOf(c) && (!p.agreed.has(c.item) && !past[c.item] || g.created[c.on.other()][destinationItem(b)]) {
			g.createExchange(c.on.other(), b.Source)
			if b.DestinationType == "exchange" {
				g.createExchange(c.on.other(), b.Destination)
			}
		}
	}
	p.stale = nil
	for _, c := range lone {
		made := g.created[c.on.other()]
		switch b := c.binding; {
		case b == nil && past[c.item] && !made[c.item]:
			p.stale = append(p.stale, conflict{c.object, staleReason})
		case c.exchange != nil && !made[c.item] && isGone(c) && !views[c.on].sources[c.exchange.Name]:
			g.deletions = append(g.deletions, c)
		case b == nil:
		case !g.hasQueueOf(c):
			if views[c.on].hasStream(b.Destination) { // the stream may be imported again
				p.agreed.remove(c.item)
			}
		case past[c.item] && !made[destinationItem(b)]:
			p.stale = append(p.stale, conflict{c.object, staleReason})
		case !p.agreed.has(c.item), made[exchangeItem(b.Source)], made[destinationItem(b)], g.hasDifferingEnd(b):
			g.bindings = append(g.bindings, change{c.on.other(), c.item, c.object})
		case isGone(c):
			g.deletions = append(g.deletions, c)
		}
	}
	for _, changes := range [][]change{g.exchanges, g.queues, g.bindings} {
		for _, c := range changes {
			p.agreed.remove(c.version)
			delete(p.missed, c.item)
		}
	}
	p.forgetBindings(g)
	return g.plan
}

// forgetBindings removes the bindings of the objects that the plan creates from the agreed state. A
// broker may have listed them just before it lost them together with their queue or exchange.
func (p *planner) forgetBindings(g *planning) {
	for _, w := range bothSides {
		made := g.created[w]
		if len(made) == 0 {
			continue
		}
		for i, o := range g.views[w].objects {
			if b := o.binding; b != nil && (made[exchangeItem(b.Source)] || made[destinationItem(b)]) {
				p.agreed.remove(i)
			}
		}
	}
}

// compare returns the objects that only one broker has, each with that broker. past marks those
// that the source has had since an earlier migration was finished.
func (p *planner) compare(views [2]*view, now time.Time) (lone []change, past map[item]bool) {
	missed, stays, past := map[item]time.Time{}, make(map[item]bool, len(p.agreed.items)), map[item]bool{}
	lastOn := map[item]where{}
	for _, w := range bothSides {
		for i, o := range views[w].objects {
			if opposite, isOnBoth := views[w.other()].objects[i]; isOnBoth {
				if opposite.version == o.version {
					p.agreed.add(o.version, o.isDurable && opposite.isDurable)
					stays[o.version] = true
				}
				continue
			}
			lone, stays[o.version] = append(lone, change{w, i, o}), true
			lastOn[i] = w
			if o.version != i && p.agreed.has(i) { // version 0.6.0 stored only the name
				p.agreed.add(o.version, o.isDurable)
			}
			if on, wasMade := p.madeOn[i]; wasMade && on == w { // only the importer's copy is left
				p.agreed.add(o.version, o.isDurable)
			} else if was, wasLone := p.lastOn[i]; wasLone && was != w { // a client has redeclared the object
				p.agreed.remove(o.version)
			}
			if missed[i] = p.missed[i]; missed[i].IsZero() {
				missed[i] = now
			}
			if before := p.agreed.marked(pastObject, string(o.version)); w == there && p.agreed.has(before) {
				past[i], stays[before] = true, true
			}
		}
	}
	p.missed, p.lastOn, p.madeOn = missed, lastOn, map[item]where{}
	p.noteShovelQueues(views, stays)
	for i := range p.agreed.items {
		if !stays[i] && !isOfDefinitions(i) && !isOfRelay(i) && !importapi.IsSourceItem(string(i)) {
			p.agreed.remove(i)
		}
	}
	return lone, past
}

// noteShovelQueues remembers that a queue belongs to a shovel until neither broker has the queue.
func (p *planner) noteShovelQueues(views [2]*view, stays map[item]bool) {
	for _, v := range views {
		for name := range v.queues {
			if !strings.HasPrefix(name, "shovel.") {
				continue
			}
			stays[shovelItem(name)] = true
			if slices.Contains(views[here].shovelQueues, name) {
				p.agreed.add(shovelItem(name), true)
			}
		}
	}
}

func shovelItem(queue string) item { return itemOf("shovel", queue) }

// settleQueue decides whether to delete or restore a queue that the other broker has deleted.
func (g *planning) settleQueue(c change, u usage) {
	switch {
	case u.isOrphan && u.consumers == 0:
		if u.isKnown && u.exists { // a shovel's backlog is deleted with it, like an auto-delete queue's
			c.queue = new(*c.queue)
			c.queue.AutoDelete = true
			g.deletions = append(g.deletions, c)
		}
	case u.consumers > 0, u.hasExpired && u.isUsed:
		g.createQueue(c)
		if u.hasExpired {
			g.expired[c.item] = true
		}
	case u.hasExpired: // this copy is no longer renewed, and a client can still use it until it expires
	case !u.isKnown || !u.exists, u.lingers:
	case u.ready > 0 && !c.queue.AutoDelete:
		g.createQueue(c)
	default:
		g.deletions = append(g.deletions, c)
	}
}

func (g *planning) createQueue(c change) {
	g.created[c.on.other()][c.item] = true
	g.queues = append(g.queues, change{c.on.other(), c.item, c.object})
}

// createExchange copies an exchange to a broker, unless that broker has it.
func (g *planning) createExchange(on where, name string) {
	i := exchangeItem(name)
	if o, has := g.views[on.other()].objects[i]; has && !g.views[on].hasExchange(name) && !g.created[on][i] {
		g.created[on][i] = true
		g.exchanges = append(g.exchanges, change{on, i, o})
	}
}

func destinationItem(b *importapi.Binding) item { return itemOf(b.DestinationType, b.Destination) }

// hasQueueOf reports whether the other broker has, or will get, a binding's queue. If not, the
// binding is handled together with its queue.
func (g *planning) hasQueueOf(c change) bool {
	to, name := destinationItem(c.binding), c.binding.Destination
	switch other := c.on.other(); {
	case c.binding.DestinationType == "exchange":
		return true
	case g.views[c.on].hasStream(name): // a queue of the same name is unrelated
		return g.views[other].hasStream(name)
	default:
		return g.views[other].has(to) || g.created[other][to]
	}
}

// hasDifferingEnd reports whether one broker has redeclared a binding's source or destination with
// different properties. That broker lost the binding with the old object, which must not remove the
// binding on the other broker.
func (g *planning) hasDifferingEnd(b *importapi.Binding) bool {
	differs := func(i item) bool {
		return g.views[here].has(i) && g.views[there].has(i) && g.views[here].objects[i].version != g.views[there].objects[i].version
	}
	return differs(exchangeItem(b.Source)) || differs(destinationItem(b))
}

// planProxyQueues gives each proxy queue the bindings of its original.
func (g *planning) planProxyQueues() {
	for _, w := range bothSides {
		wanted, present := g.views[w.other()].forProxyQueues, g.views[w].ofProxyQueues
		for i, b := range wanted {
			if present[i] == nil {
				g.createExchange(w, b.Source)
				g.proxyQueueBindings = append(g.proxyQueueBindings, change{w, i, object{binding: b}})
			}
		}
		for i, b := range present {
			if wanted[i] == nil {
				g.proxyQueueUnbinds = append(g.proxyQueueUnbinds, change{w, i, object{binding: b}})
			}
		}
	}
}
