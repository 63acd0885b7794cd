package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/problem"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// These checks find exchanges and topics that do not receive each other's messages.

// producerCheckMax is the maximum interval between checks, so that a report appears within a minute
// however long the search takes.
const producerCheckMax = 40 * time.Second

// checkProducers records incidents about recent writes of this node's Kafka producers, and drops
// the incidents whose routes have been corrected.
func (g *Gateway) checkProducers() round {
	var cost tick.Cost
	return func(context.Context) (time.Duration, error) {
		began, v := time.Now(), g.views
		var vhosts []string
		for _, vhost := range v.logins.Table().Vhosts() {
			vhosts = append(vhosts, vhost.Name)
		}
		v.router.CheckProducers(vhosts, v.withoutGroups)
		misroutes := v.router.MisroutingCheck() // too expensive for isResolved, which is not rate-limited
		g.incidents.dropResolved(func(kind topic.IncidentKind, vhost, name string) bool {
			if kind != topic.IncidentMisrouted {
				return false
			}
			t, err := v.topics.Find(vhost, name)
			return err == nil && !misroutes(t)
		})
		return min(max(surveyRest*cost.After(time.Since(began)), problemStep), producerCheckMax), nil
	}
}

// savePublishes stores the routing keys that this node has seen.
func (g *Gateway) savePublishes(ctx context.Context) (time.Duration, error) {
	hasVhost := func(name string) bool {
		_, found := g.views.logins.Table().Vhost(name)
		return found
	}
	replaces := func(node string) bool {
		return g.node == nil || g.node.Leads() && !slices.ContainsFunc(g.node.Live(), func(m cluster.Member) bool { return m.Name == node })
	}
	next, err := g.views.router.SavePublishes(ctx, hasVhost, replaces)
	if errtype.Is[*logstore.UnavailableError](err) || errtype.Is[*logstore.DiskFullError](err) {
		err = nil // these errors are reported as problems
	}
	return next, err
}

// isResolved reports whether an operator has removed the cause of an incident about a topic's
// route. The incident's text would otherwise be wrong until it expires.
func (v *views) isResolved(kind topic.IncidentKind, vhost, name string) bool {
	if kind == topic.IncidentReaderRefused {
		return !v.imports.IsBypassed(vhost, name)
	}
	if !slices.Contains([]topic.IncidentKind{
		topic.IncidentHalfConnected, topic.IncidentMisrouted, topic.IncidentContentType, topic.IncidentWrongVhost,
	}, kind) {
		return false
	}
	t, err := v.topics.Find(vhost, name)
	switch {
	case err != nil: // the topic's records are gone, but the queues have still missed them
		return kind == topic.IncidentWrongVhost
	case t.SilencesRoutes():
		return true
	case kind == topic.IncidentContentType:
		return t.ContentType() != ""
	case kind == topic.IncidentWrongVhost:
		return v.topics.HasBeenFetched(t) || len(v.withoutGroups([]*topic.Topic{t})) == 0
	}
	return kind == topic.IncidentHalfConnected && t.IsRouted()
}

// withoutGroups removes the topics that a consumer group reads.
func (v *views) withoutGroups(topics []*topic.Topic) []*topic.Topic {
	read := map[topic.ID]bool{}
	if len(topics) > 0 { // Readers fails only while the broker stops
		_ = v.groups.Readers(topics, func(t *topic.Topic, _ int, _ int64, _ topic.Reader) { read[t.ID] = true })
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

// findUnpairedPublishers finds the groups that miss the messages of this node's AMQP publishers,
// because an exchange was unpaired too early.
func (g *Gateway) findUnpairedPublishers(l *problemList) {
	missing := g.views.router.MissingSinceUnpaired(g.now().Add(-incidentLife))
	for _, t := range g.views.withoutGroups(slices.Collect(maps.Keys(missing))) {
		delete(missing, t)
	}
	for t, exchange := range missing {
		l.report("still-published", problem.Facts{Vhost: t.Namespace, Name: t.Name, Detail: strconv.Quote(exchange)})
	}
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
				l.report("unmoved", problem.Facts{Vhost: vhost, Name: q.Name, Detail: fmt.Sprintf("%.100q reads the same messages from the topic %q", g.Name, t.Name)})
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
