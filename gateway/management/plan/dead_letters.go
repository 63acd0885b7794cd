package plan

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
)

// This file finds the queues that get only rejected messages. A file does not show publishers, so a
// queue counts as an ordinary service whenever its bindings could match a publisher's messages.

// arrivals holds the routing keys with which messages reach one exchange.
type arrivals struct {
	rejected, other keySet
	fixed           map[string]bool // the rejected messages' keys that are set by x-dead-letter-routing-key
	isShared        bool            // publishers also use the exchange, with unknown keys
}

// deadLetterQueues returns the names of the queues that get only rejected messages.
func (p *planner) deadLetterQueues() map[string]bool {
	at, found := p.findArrivals(), map[string]bool{}
	for name, q := range p.Queues {
		if _, forwards := q.deadLetterExchange(); forwards || q.Addressed || at[""].other.keys[name] {
			continue
		}
		found[name] = (len(p.into[name]) > 0 || at[""].fixed[name]) && !slices.ContainsFunc(p.into[name], func(b *exchange.Binding) bool {
			a, key := at[b.Source], p.addressOf(b).key
			return a == nil || a.other.mayOverlapKey(key) || a.isShared && !a.fixed[key]
		})
	}
	return found
}

// exchangesWithoutProducers returns the dead-letter exchanges to which only the broker publishes,
// also after the switch, because the queues that use them get share groups or stay.
func (p *planner) exchangesWithoutProducers() map[string]bool {
	all, letters := map[string]bool{}, p.deadLetterQueues()
	for name := range p.deadLetters {
		x := p.Exchanges[name]
		all[name] = x != nil && x.TopicPer == "" && !x.Linked && !p.fed[name] && p.routed[name] == nil && p.from[name] != nil &&
			!slices.ContainsFunc(p.from[name], func(b *exchange.Binding) bool {
				return b.ToExchange || !letters[b.Destination] && (p.Queues[b.Destination] == nil || !p.isDelay(p.Queues[b.Destination]))
			})
	}
	for name, q := range p.Queues {
		if x, _ := q.deadLetterExchange(); p.whyStays(name) == "" && (q.Group != "" || q.needsOrder() || q.NameIsTaken) {
			delete(all, x)
		}
	}
	for _, from := range p.Publishers {
		delete(all, from.Exchange)
	}
	return all
}

// findArrivals returns the arrivals of the default exchange and of each dead-letter exchange.
func (p *planner) findArrivals() map[string]*arrivals {
	at := map[string]*arrivals{"": {fixed: map[string]bool{}}}
	for name, q := range p.Queues {
		x, has := q.deadLetterExchange()
		if !has {
			continue
		}
		if at[x] == nil {
			at[x] = &arrivals{fixed: map[string]bool{}}
		}
		a, keys := at[x], &at[x].rejected
		if p.isDelay(q) {
			keys = &a.other
		}
		key, hasKey := q.deadLetterKey()
		if hasKey {
			a.fixed[key] = true
		} else if len(p.into[name]) == 0 && x != "" {
			key = eventtopic.AnyKey // the queue may be bound at run time
		} else {
			key = name
		}
		keys.add(key)
		for _, b := range p.into[name] {
			a.isShared = a.isShared || b.Source == x
			if !hasKey {
				keys.add(p.addressOf(b).key)
			}
		}
	}
	for _, from := range p.Publishers {
		if a := at[from.Exchange]; a != nil {
			a.other.add(from.Key)
		}
	}
	for name, x := range p.Exchanges {
		if a := at[name]; a != nil {
			a.isShared = a.isShared || p.fed[name] || x.Linked || slices.ContainsFunc(p.from[name], func(b *exchange.Binding) bool {
				key := p.addressOf(b).key
				return !a.rejected.mayOverlapKey(key) && !a.other.mayOverlapKey(key)
			})
		}
	}
	return at
}
