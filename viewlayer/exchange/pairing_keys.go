package exchange

import (
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// This file tells permission checks which routing keys a topic stands for.

// OriginsOf returns the exchanges whose messages a topic holds because it is paired, was
// paired, or is an entry topic. A topic that a user has bound is not included: like a queue, it was
// checked when it was bound.
func (r *Router) OriginsOf(id topic.ID) (all []access.Origin) {
	t, err := r.topics.FindID(id)
	if err != nil {
		return nil
	}
	former, _ := r.formerPairing(t)
	p := r.pairingOf(t)
	all = p.addOrigin(former.origins, t)
	if isEntry(t) && (p == nil || p.Type != Topic) {
		all = append(all, access.Origin{Exchange: t.Config[topic.ConfigRouteExchange], Key: eventtopic.AnyKey})
	}
	return all
}

// addOrigin adds the keys that a pairing, which may be nil, gives to a topic. The exchange's
// present type does not count, because a user may have redeclared it.
func (p *pairing) addOrigin(all []access.Origin, t *topic.Topic) []access.Origin {
	if p == nil || p.Type != Topic {
		return all
	}
	if o := (access.Origin{Exchange: p.Exchange, Key: p.binding(t.Name).Key}); !slices.Contains(all, o) {
		return append(all, o)
	}
	return all
}

// isEntry reports whether a topic lets producers reach all of an exchange's keys.
func isEntry(t *topic.Topic) bool {
	return t.IsRouted() && strings.HasPrefix(t.Name, eventtopic.Entry(t.Config[topic.ConfigRouteExchange]))
}

func (r *Router) pairingOf(t *topic.Topic) *pairing {
	if name := r.PairedWith(t); name != "" {
		return r.currentPairings().in[t.Namespace][name]
	}
	return nil
}

// ownKeys returns the routing keys that a producer may choose with permission on the topic alone.
func (r *Router) ownKeys(t *topic.Topic) keyPattern {
	if p := r.pairingOf(t); p != nil && p.routes(t) && !routesByName(t) && !t.RoutesByPartition() {
		return keyPattern(p.binding(t.Name).Key)
	}
	return anyKey
}

// allowUnrouted applies a publisher's key rules to a message that the default exchange puts into
// one of an exchange's topics. The topic's readers treat it as a message of that exchange.
func (r *Router) allowUnrouted(p *access.Principal, t *topic.Topic) error {
	if t == nil || t.IsDeclared() || !t.IsRouted() || !p.HasKeyRules(t.Config[topic.ConfigRouteExchange]) {
		return nil
	}
	for _, o := range r.OriginsOf(t.ID) {
		if err := p.AllowKey(access.Publish, o.Exchange, t.Name); err != nil {
			return err
		}
	}
	return nil
}
