package access

import (
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A pairing creates topics that hold an exchange's messages, under names that a user's patterns may
// match by accident. Reading such a topic is therefore checked like the binding that fills it,
// unless an ACL allows Read on the topic's exact name. In the same way, reading the topic for
// another topic's invalid messages needs Read on that other topic.

// Origin says that a topic holds the messages of a topic exchange that match a binding key.
type Origin struct{ Exchange, Key string }

// OnOrigins sets the function that returns a topic's origins. It must not use the table.
func (t *Table) OnOrigins(of func(topic.ID) []Origin) { t.originsOf.Store(&of) }

// hiddenOrigin returns an origin of the resource whose key the principal may not bind, or nil. The
// error is an ErrUndecided.
func (p *Principal) hiddenOrigin(r Resource, mode ifUnknown) (*Origin, error) {
	if p.table == nil || r.id == (topic.ID{}) {
		return nil, nil
	}
	s, originsOf := p.current(), p.table.originsOf.Load()
	if !s.limitsKeys || originsOf == nil {
		return nil, nil
	}
	for _, o := range (*originsOf)(r.id) {
		if !p.HasKeyRules(o.Exchange) || p.judgeACLs(s, r).byName&Read != 0 {
			continue
		}
		if !p.tableAllowsKey(Read, o.Exchange, o.Key) {
			return new(o), nil
		}
		if allowed, err := p.backendAllowsKey(Read, o.Exchange, o.Key, mode); !allowed {
			return new(o), err
		}
	}
	return nil, nil
}

// divertSource returns the topic whose invalid messages r holds, if reading r needs Read on it.
func (p *Principal) divertSource(r Resource) (source Resource, isNeeded bool) {
	switch {
	case !r.isDiverted || p.table == nil || p.judgeACLs(p.current(), r).byName&Read != 0:
		return Resource{}, false
	case r.divertedFrom == nil:
		return TopicNamed(strings.TrimSuffix(r.Name, topic.DivertSuffix)), true
	}
	return Topic(r.divertedFrom), true
}

func (p *Principal) mayReadOrigins(r Resource) bool {
	hidden, _ := p.hiddenOrigin(r, p.onMay)
	source, isNeeded := p.divertSource(r)
	return hidden == nil && (!isNeeded || p.May(Read, source))
}

// allowOrigins refuses a topic that holds keys which the principal may not read.
func (p *Principal) allowOrigins(r Resource) error {
	if source, isNeeded := p.divertSource(r); isNeeded {
		if err := p.Allow(Read, source); err != nil {
			return err
		}
	}
	hidden, err := p.hiddenOrigin(r, p.onAllow)
	if hidden != nil && err == nil && p.table.catchUpToRefuse() {
		hidden, err = p.hiddenOrigin(r, p.onAllow)
	}
	if hidden == nil || err != nil {
		return err
	}
	return p.refuseBecause(Read, r, "its topic permission on exchange "+quote(hidden.Exchange)+" does not allow the key "+quote(hidden.Key))
}
