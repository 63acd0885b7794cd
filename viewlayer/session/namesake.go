package session

import (
	"time"

	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue that is named like the first level of an MQTT topic stores that topic's messages. An HTTP
// service written for RabbitMQ grants devices no permission on such a queue, so its users get what
// amq.topic alone would give them:
//
//   - A publish enters the queue if a binding routes it there. Otherwise it bypasses the queue, and
//     subscribers find it in message.BridgeTopic.
//   - A subscriber gets the retained messages, and those that a binding has routed to the queue.

// acceptsBinding reports whether a binding to amq.topic can substitute for the principal's write
// permission on a log topic, which may be nil.
func acceptsBinding(p *access.Principal, t *topic.Topic) bool { return isNamesake(p, access.Put, t) }

// readsPastQueue is like acceptsBinding, for a subscriber's read permission.
func readsPastQueue(p *access.Principal, t *topic.Topic) bool { return isNamesake(p, access.Read, t) }

func isNamesake(p *access.Principal, right access.Right, t *topic.Topic) bool {
	return p.IsDelegated() && t != nil && t.IsQueue() && !t.Captures() && !p.Denies(right, access.Topic(t))
}

// guardOf returns the log topic on which the principal needs a permission to read an entry, or nil
// if it needs none. A closed queue's messages have a copy in message.BridgeTopic.
func guardOf(p *access.Principal, t *topic.Topic, e *entry) *topic.Topic {
	if t == nil || !p.IsDelegated() {
		return t
	}
	if t = t.Latest(); readsPastQueue(p, t) && (e.Retain && e.of == nil || e.Routed != 0 && !t.IsClosedToMQTT()) {
		return nil
	}
	return t
}

// missesUnbound reports whether a subscription misses an entry only for lack of a permission on the
// open queue that it names. The caller holds s.mu.
func (s *Session) missesUnbound(t *topic.Topic, e *entry) bool {
	return t != nil && s.homes[t.Name] > 0 && readsPastQueue(s.principal, t.Latest()) && !t.Latest().IsClosedToMQTT() &&
		s.principal.MayMQTTRead(e.Topic) && s.mayReadName(s.principal, e.Topic)
}

// isKeptOut reports whether a queue accepts a principal's messages only through a binding. It waits
// for the authentication service only if no answer is cached. The error is an access.ErrUndecided.
func isKeptOut(p *access.Principal, t *topic.Topic) (keptOut bool, err error) {
	if t.IsClosedToMQTT() || !p.Assuming().MayUseByMQTT(access.Put, t) {
		return true, nil
	}
	if !p.MayUseByMQTT(access.Put, t) {
		err = p.Await(func(p *access.Principal) { keptOut = !p.MayUseByMQTT(access.Put, t) })
	}
	return keptOut, err
}

// bypassQueue handles a message that no binding routes to a.home. If the principal may not write to
// that queue directly, the message is stored in message.BridgeTopic instead. A queue chosen by a
// rule is not bypassed.
func (a *appender) bypassQueue(m, stored *message.MQTT) (bypassed bool, err error) {
	keptOut, err := isKeptOut(a.principal, a.home)
	switch {
	case err != nil || !keptOut:
		return false, err
	case stored != m || !a.converter.Republish(m, &a.republished):
		return false, allowPut(a.principal, a.home, nil)
	}
	if !a.home.IsClosedToMQTT() && a.v.bypassLog.Due(time.UnixMilli(a.now), lossLogEvery) {
		a.v.opts.log.Warnf("user %q may not write to the queue %q, so the queue gets its MQTT messages only through a binding",
			a.principal.Name(), a.home.Name)
	}
	a.route.Message = a.republished
	a.home, err = a.v.findOrCreate(a.namespace, []byte(message.BridgeTopic))
	return true, err
}

func (v *View) isRoutedTo(t *topic.Topic, m *message.MQTT) bool {
	a := &appender{v: v, namespace: t.Namespace, home: t}
	a.route.FromMQTT = true
	_, stored, _ := a.routeToQueues(m, m)
	return stored == &a.routed
}

// isFilteredByBindings reports whether a log topic takes only those messages below its name that
// its bindings match, as a queue in RabbitMQ does. Subscribers find the others in
// message.OtherTopic. A publish to the name itself addresses the queue, and needs no binding.
func (v *View) isFilteredByBindings(t *topic.Topic) bool {
	return t.IsDeclared() && !t.IsMQTT() && v.store.AllHaveRevision(revision.UnnamedLevels) && v.opts.Router.IsBoundToTopicExchange(t)
}
