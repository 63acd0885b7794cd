package session

import (
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The members of a shared subscription may have different permissions. A message goes only to a
// member that may read it, and waits if that member is full, offline or on another node. The group
// skips a message only if no member may read it.

// reader checks a member's permission to read a group's messages, during one assignment.
type reader struct {
	principal  *access.Principal
	lacksQueue bool // see Session.mayUseQueue
	known      bool // the fields below are set
	topic      *topic.Topic
	subscribes bool // the principal may use the group's filter
	some, all  bool // the principal may read some of the group's messages in that topic, or all
}

func (r *reader) mayRead(pattern string, src source, e *entry) bool {
	if !r.known || r.topic != src.of {
		r.known, r.topic = true, src.of
		r.subscribes, r.all = r.principal.MayMQTTSubscribe(pattern)
		r.some = r.subscribes && (src.of == nil || mayReadTopic(r.principal, src.of.Latest()))
	}
	return r.some && (r.all || r.principal.MayMQTTRead(e.Topic)) && !deniesLevel(r.principal, src.of, e.Topic)
}

// mayRead reports whether the portion's member may read a message of the group.
func (p *portion) mayRead(src source, e *entry) bool {
	if p.reader.principal == nil {
		p.reader.principal, p.reader.lacksQueue = p.s.principal, !p.s.mayUseQueue(p.s.principal, access.Read, &p.sub)
	}
	return !p.reader.lacksQueue && p.reader.mayRead(p.sub.pattern, src, e)
}

type storedReader struct {
	reader
	id sessionID
}

// isAwaited reports whether any member of the group may read a message that no portion accepts.
func (a *assignment) isAwaited(src source, e *entry) bool {
	g := a.g
	if a.members == nil {
		for client := range g.v.under(filterPrefix + string(g.id)) {
			id := sessionID(scoped(g.namespace, client))
			a.members = append(a.members, &storedReader{reader{principal: g.v.rightsOf(id)}, id})
		}
	}
	awaited := false
	for _, m := range a.members {
		if !m.mayRead(g.pattern, src, e) {
			continue
		}
		awaited = true
		// A local member wakes the group when it has capacity. Other nodes and external backends send no
		// such notification.
		isExternal := m.principal.Identity().Kind() == access.ExternalIdentity
		if s, _ := g.v.stored(m.id); isExternal || s != nil && s.owner != "" && s.owner != g.v.process {
			a.deferred = true
			break
		}
	}
	if !awaited && a.isSuspended() {
		awaited, a.deferred = true, true
	}
	return awaited
}

// stopsAt reports whether the group's cursor must wait at a message that no member with capacity
// may read.
func (a *assignment) stopsAt(src source, e *entry) bool {
	if slices.ContainsFunc(a.open, func(p *portion) bool { return p.mayRead(src, e) }) {
		return true // the member is leaving
	}
	awaited := a.isAwaited(src, e)
	a.blocked = a.blocked || awaited
	return awaited
}

// membersWithCapacity returns the number of members for which the other nodes should leave
// messages.
func (a *assignment) membersWithCapacity() int {
	if a.blocked {
		return 0
	}
	return len(a.open)
}
