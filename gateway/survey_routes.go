package gateway

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/gateway/internal/problem"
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
	}
}
