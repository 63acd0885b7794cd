package bridge

import (
	"time"

	"github.com/polylog-broker/polylog/gateway/internal/importapi"
)

// goneAfter is how long an object must be missing on one side before it counts as deleted. That
// takes two looks, because the lists of one look are not of one moment.
const goneAfter = 400 * time.Millisecond

// change creates or deletes an object on one side.
type change struct {
	on   where
	item item
	object
}

// plan is what one look changes.
type plan struct {
	exchanges, queues, bindings []change // to create, in this order
	deletions                   []change
	twinBindings, twinUnbinds   []change
}

// usage is how the last copy of a queue is used.
type usage struct {
	count
	isKnown bool // it was counted in this look, and the command has no consumer on it
	// hasExpired says that the other copy may have expired. isUsed then says that this one is wanted:
	// the source still has it, or a client here has used it since the source last had it.
	hasExpired, isUsed bool
}

// planner compares the sides with what they have agreed on. It does no I/O.
type planner struct {
	agreed *agreed
	missed map[item]time.Time // since when one side has lacked an agreed object
	// restored are the queues whose deletion was refused.
	restored map[item]bool
}

// planning is the making of one plan.
type planning struct {
	plan
	views   [2]*view
	created [2]map[item]bool // the exchanges and queues that the plan creates
}

// plan also brings the agreed state up to date with what it sees.
func (p *planner) plan(views [2]*view, now time.Time, use func(where, string) usage) plan {
	lone := p.compare(views, now)
	isGone := func(i item) bool { return p.agreed.has(i) && now.Sub(p.missed[i]) >= goneAfter }
	g := &planning{views: views, created: [2]map[item]bool{{}, {}}}
	for _, c := range lone {
		lacks := c.on.other()
		switch {
		case c.exchange != nil && !p.agreed.has(c.item):
			g.createExchange(lacks, c.exchange.Name)
		case c.queue == nil, views[lacks].classes[c.queue.Name] != absent:
		case !p.agreed.has(c.item), p.restored[c.item]:
			g.createQueue(c)
		case isGone(c.item):
			g.settleQueue(c, use(c.on, c.queue.Name))
		}
	}
	clear(p.restored)
	g.planTwins()
	for _, c := range lone { // a binding that is to be made needs its exchanges
		if b := c.binding; b != nil && g.hasQueueOf(c) && (!p.agreed.has(c.item) || g.created[c.on.other()][destinationItem(b)]) {
			g.createExchange(c.on.other(), b.Source)
			if b.DestinationType == "exchange" {
				g.createExchange(c.on.other(), b.Destination)
			}
		}
	}
	for _, c := range lone {
		made := g.created[c.on.other()]
		switch b := c.binding; {
		case c.exchange != nil && !made[c.item] && isGone(c.item) && !views[c.on].sources[c.exchange.Name]:
			g.deletions = append(g.deletions, c)
		case b == nil, !g.hasQueueOf(c):
		case !p.agreed.has(c.item), made[exchangeItem(b.Source)], made[destinationItem(b)]:
			g.bindings = append(g.bindings, change{c.on.other(), c.item, c.object})
		case isGone(c.item):
			g.deletions = append(g.deletions, c)
		}
	}
	for _, changes := range [][]change{g.exchanges, g.queues, g.bindings} {
		for _, c := range changes {
			p.agreed.remove(c.item)
			delete(p.missed, c.item)
		}
	}
	return g.plan
}

// compare returns the objects that only one side has, each with that side.
func (p *planner) compare(views [2]*view, now time.Time) (lone []change) {
	missed := map[item]time.Time{}
	for _, w := range bothSides {
		for i, o := range views[w].objects {
			opposite, isOnBoth := views[w.other()].objects[i]
			if isOnBoth {
				p.agreed.add(i, o.isDurable && opposite.isDurable)
				continue
			}
			lone = append(lone, change{w, i, o})
			if missed[i] = p.missed[i]; missed[i].IsZero() {
				missed[i] = now
			}
		}
	}
	p.missed = missed
	for i := range p.agreed.items {
		if !views[here].has(i) && !views[there].has(i) {
			p.agreed.remove(i)
		}
	}
	return lone
}

// settleQueue decides of a queue that the other side has deleted.
func (g *planning) settleQueue(c change, u usage) {
	switch {
	case u.consumers > 0, u.hasExpired && u.isUsed:
		g.createQueue(c)
	case u.hasExpired: // this copy is renewed no more, and a client can still use it until it expires
	case !u.isKnown || !u.exists:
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

// createExchange copies an exchange to a side, unless that has it.
func (g *planning) createExchange(on where, name string) {
	i := exchangeItem(name)
	if o, has := g.views[on.other()].objects[i]; has && !g.views[on].hasExchange(name) && !g.created[on][i] {
		g.created[on][i] = true
		g.exchanges = append(g.exchanges, change{on, i, o})
	}
}

func destinationItem(b *importapi.Binding) item { return itemOf(b.DestinationType, b.Destination) }

// hasQueueOf is false for a binding whose queue the other side neither has nor gets. Such a binding
// shares the fate of its queue.
func (g *planning) hasQueueOf(c change) bool {
	to := destinationItem(c.binding)
	return c.binding.DestinationType == "exchange" || g.views[c.on.other()].has(to) || g.created[c.on.other()][to]
}

// planTwins gives each twin the bindings of its original.
func (g *planning) planTwins() {
	for _, w := range bothSides {
		wanted, present := g.views[w.other()].forTwins, g.views[w].ofTwins
		for i, b := range wanted {
			if present[i] == nil {
				g.createExchange(w, b.Source)
				g.twinBindings = append(g.twinBindings, change{w, i, object{binding: b}})
			}
		}
		for i, b := range present {
			if wanted[i] == nil {
				g.twinUnbinds = append(g.twinUnbinds, change{w, i, object{binding: b}})
			}
		}
	}
}
