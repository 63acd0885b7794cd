package polylog

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// autoTopics is the value that selects the paired topics whose keys overlap the queues' bindings.
const autoTopics = "auto"

// resolveTopics replaces autoTopics. The result includes the topics of an existing cutover.
func (c *call) resolveTopics(queues []*queue.Queue, listed []string, isBack bool) (names []string, _ error) {
	if !slices.Contains(listed, autoTopics) {
		return listed, nil
	}
	if t, err := c.Topics.Find(c.Vhost, autoTopics); err == nil && !t.IsDeclared() && (t.IsRouted() || t.Captures() || c.Router.IsBound(t)) {
		return listed, nil // an event topic really has this name
	}
	named := slices.DeleteFunc(slices.Clone(listed), func(name string) bool { return name == autoTopics })
	for _, q := range queues {
		t := q.Topic().Latest()
		_, current := c.Queues.CutoverOf(t)
		names = append(names, current...)
		paired, uncovered := c.Router.PairedTopicsFor(t)
		refuse := func(reason string) error {
			return &queue.MoveError{Namespace: t.Namespace, Name: t.Name, Reason: "cannot be moved with -topics auto, because " + reason}
		}
		switch {
		case isBack && current != nil:
			continue
		case len(uncovered) > 0 && len(named) == 0:
			return nil, refuse(fmt.Sprintf("its binding to exchange %q with key %q matches no paired topic; "+
				"move it without -topics, so that the group reads the queue itself, or give that key a topic with 'polylog exchange pair'",
				uncovered[0].Source, uncovered[0].Key))
		case len(paired)+len(current) == 0:
			return nil, refuse("it is not bound to a paired exchange; move it without -topics, so that the group reads the queue itself, or list the topics")
		}
		for _, each := range paired {
			names = append(names, each.Name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(append(names, named...)))), nil
}

// routeWarnings says which queues would miss the event topics' Kafka records after a move.
func (c *call) routeWarnings(queues []*queue.Queue, names []string, isBack bool) []string {
	var unrouted, moved []*topic.Topic
	for _, name := range names {
		if t, err := c.Topics.Find(c.Vhost, name); err == nil && t.WarnsOfRoutes() && !t.IsRouted() && !t.Captures() {
			unrouted = append(unrouted, t)
		}
	}
	for _, q := range queues {
		moved = append(moved, q.Topic())
	}
	warning := func(t, starved *topic.Topic, affected int) []string {
		name, more := "another queue", ""
		if c.Principal.May(access.Describe, access.Topic(starved)) {
			name = fmt.Sprintf("queue %q", starved.Name)
		}
		if affected > 1 {
			more = fmt.Sprintf(" (and %d more)", affected-1)
		}
		return []string{fmt.Sprintf("topic %q%s has no route.exchange, so %s gets nothing from Kafka producers; run 'polylog exchange pair', "+
			"or set route.warn=false if there are none", t.Name, more, name)}
	}
	if isBack && len(unrouted) > 0 {
		return warning(unrouted[0], moved[0], len(unrouted))
	}
	if all := c.Router.FindBypasses(unrouted, moved...); len(all) > 0 {
		return warning(all[0].Topic, all[0].Queue, len(all))
	}
	return nil
}
