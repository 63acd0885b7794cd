package gateway

import (
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/internal/problem"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These parts of the survey find exchanges and topics that do not get each other's messages.

// noteBypasses records an incident for the records of this node's Kafka producers that a queue has
// missed. The write path only counts them, because judging them takes a search of the bindings.
func (g *Gateway) noteBypasses() {
	v, records := g.views, map[*topic.Topic]int64{}
	var topics, routed []*topic.Topic
	v.topics.TakeUnforwarded(func(t *topic.Topic, n int64) {
		records[t] = n
		if t.IsRouted() {
			routed = append(routed, t)
		} else {
			topics = append(topics, t)
		}
	})
	for _, b := range v.router.FindBypasses(append(topics, v.withoutGroups(routed)...)) {
		kind := topic.IncidentHalfConnected
		if b.Topic.IsRouted() {
			kind = topic.IncidentUnrouted
		}
		v.topics.NoteIncident(kind, b.Topic.Namespace, b.Topic.Name, records[b.Topic], func() string {
			return fmt.Sprintf("%q of exchange %q", b.Queue.Name, b.Exchange)
		})
	}
}

// withoutGroups removes the topics that a consumer group reads.
func (v *views) withoutGroups(topics []*topic.Topic) []*topic.Topic {
	read := map[topic.ID]bool{}
	if len(topics) > 0 { // Readers fails only while the broker stops
		_ = v.groups.Readers(topics, func(t *topic.Topic, _ int, _ int64) { read[t.ID] = true })
	}
	return slices.DeleteFunc(topics, func(t *topic.Topic) bool { return read[t.ID] })
}

// isHarmlessUnbinding reports whether an incident is the lost binding of a topic without groups.
func (v *views) isHarmlessUnbinding(in topic.Incident) bool {
	if in.Kind != topic.IncidentUnbound {
		return false
	}
	t, err := v.topics.Find(in.Namespace, in.Name)
	return err != nil || len(v.withoutGroups([]*topic.Topic{t})) > 0
}

func (g *Gateway) findBrokenPairings(l *problemList) {
	for _, vhost := range g.views.logins.Table().Vhosts() {
		g.views.router.PairingProblems(vhost.Name, func(exchange string, _ *topic.Topic, cause string) {
			l.report("pairing", problem.Facts{Vhost: vhost.Name, Name: exchange, Detail: cause})
		})
		g.views.findOmittedMoves(l, vhost.Name)
	}
}

// findOmittedMoves finds services that have switched to Kafka without a cutover. Their queue fills
// up, while a running group with a similar name reads the same messages from a paired topic.
func (v *views) findOmittedMoves(l *problemList, vhost string) {
	if len(v.router.Pairings(vhost)) == 0 {
		return
	}
	all, _ := v.topics.List(vhost) // every request that lists topics or groups reports the error
	groups, _ := v.groups.Summaries(vhost)
	for _, q := range all {
		if !v.isAbandoned(q) {
			continue
		}
		for _, g := range groups {
			if len(g.Members) == 0 || !strings.Contains(q.Name, g.Name) && !strings.Contains(g.Name, q.Name) {
				continue
			}
			if t := v.sharedTopic(q, g.Members); t != nil {
				l.report("pairing", problem.Facts{Vhost: vhost, Name: t.Config[topic.ConfigRouteExchange], Detail: fmt.Sprintf(
					"queue %q has no consumer for messages that group %.100q reads from topic %q; if the group replaces the queue, "+
						"stop the group and run 'polylog move' with -topics auto -unread keep", q.Name, g.Name, t.Name)})
			}
		}
	}
}

// isAbandoned reports whether t is a queue with messages, and has neither a consumer nor a group.
func (v *views) isAbandoned(t *topic.Topic) bool {
	if cutTo, _ := v.queues.CutoverOf(t); !t.IsQueue() || cutTo != "" || t.MovedTo != "" {
		return false
	}
	q, err := v.queues.Find(t.Namespace, t.Name, t.Owner)
	if err != nil || q.Consumers() > 0 {
		return false
	}
	ready, _ := q.Ready() // a deleted queue has none
	return ready > 0
}

// sharedTopic returns a paired topic that gets the queue's messages and that a member reads.
func (v *views) sharedTopic(queue *topic.Topic, members []group.MemberSummary) *topic.Topic {
	paired, _ := v.router.PairedTopicsFor(queue)
	for _, t := range paired {
		subscribes := func(m group.MemberSummary) bool { return slices.Contains(m.Topics, topic.KafkaName(t.Name)) }
		if t.IsRouted() && t.WarnsOfRoutes() && slices.ContainsFunc(members, subscribes) {
			return t
		}
	}
	return nil
}
