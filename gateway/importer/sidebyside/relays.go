package sidebyside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A topic that is bound to an exchange exists only in Polylog. Its relay is a durable queue at the
// source with the same bindings, which is always forwarded to the topic. Bindings are copied only
// from the topic to the relay, so the agreed state serves only to detect losses (relays_lost.go).

// relayState is the part of a queue that only a relay uses.
type relayState struct {
	topic       string
	wasListed   bool   // the source had the relay at the last scan
	isRetired   bool   // the topic no longer needs the relay, which is drained and then deleted
	isImporting bool   // see importapi.BoundTopic
	missing     string // why the relay lacks one of the topic's bindings
}

const relayLoss = "its relay queue at the source expired, was deleted or lost a binding, so it may have LOST messages"

func (q *queue) isRelay() bool { return q.topic != "" }

// wantedRelays returns the topics that need a relay, by the relay's name.
func (b *Bridge) wantedRelays(views [2]*view) map[string]importapi.BoundTopic {
	wanted := map[string]importapi.BoundTopic{}
	for _, t := range views[here].boundTopics {
		// A source queue adopts an implicit topic of its name, and a stream has its own bindings.
		isAdopted := views[here].classes[t.Name] == absent && views[there].classes[t.Name] == shared
		if b.IsChosen(t.Name) && !isAdopted && !views[there].hasStream(t.Name) {
			wanted[relayPrefix+t.Name] = t
		}
	}
	return wanted
}

// trackRelays updates the list of relays, including those that an earlier importer has declared.
func (s *session) trackRelays(views [2]*view) {
	wanted := s.wantedRelays(views)
	s.mu.Lock()
	defer s.mu.Unlock()
	track := func(name string) {
		if topic, is := topicOfRelay(name); is && s.relays[name] == nil {
			s.relays[name] = &queue{name: name, tally: new(tally), relayState: relayState{topic: topic}}
		}
	}
	for name := range wanted {
		track(name)
	}
	for name := range views[there].queues {
		track(name)
	}
	for name, q := range s.relays {
		t, isWanted := wanted[name]
		q.isRetired, q.isImporting = !isWanted, t.IsImporting
		if listed := views[there].queues[name]; listed != nil {
			q.isQuorum, q.wasListed = listed.Type == "quorum", !q.isRetired
			continue
		}
		if q.wasListed && !q.isRetired {
			q.noteLoss(relayLoss)
		}
		q.counts[there], q.wasListed = count{}, false
		if q.isRetired && q.pump == nil {
			delete(s.relays, name)
		}
	}
}

// relayPlan lists the changes to the source's relays.
type relayPlan struct {
	queues, bindings, unbinds []change
	wanted                    map[item]bool // all bindings that the relays should have
}

// planRelays plans the changes to the relays, given the exchanges that this scan creates. It does
// not restore an exchange that was deleted at the source, because its owner may be about to declare
// it with another type.
func (b *Bridge) planRelays(views [2]*view, created []change) (p relayPlan) {
	source, wanted := views[there], b.wantedRelays(views)
	p.wanted = map[item]bool{}
	isQuorum := source.needsQuorumRelays()
	for name := range wanted {
		if source.classes[name] == absent {
			p.queues = append(p.queues, ownQueue(name, isQuorum, 0))
		}
	}
	for _, copied := range views[here].bindings {
		copied.Destination = relayPrefix + copied.Destination
		if _, is := wanted[copied.Destination]; !is || copied.DestinationType != "queue" || !isMirrored(copied.Source) {
			continue
		}
		i := bindingItem(&copied)
		p.wanted[i] = true
		isSource := func(c change) bool { return c.exchange.Name == copied.Source }
		if source.ofRelays[i] == nil && (source.hasExchange(copied.Source) || slices.ContainsFunc(created, isSource)) {
			p.bindings = append(p.bindings, change{there, i, object{binding: &copied}})
		}
	}
	for i, present := range source.ofRelays {
		if !p.wanted[i] {
			p.unbinds = append(p.unbinds, change{there, i, object{binding: present}})
		}
	}
	return p
}

// spareUnbinds is how many more bindings of MQTT filters a scan removes than it creates. Removing
// hundreds would delay the next scan, and so the messages of new subscribers.
const spareUnbinds = 64

// dueUnbinds returns the relays' unbinds that this scan may make. An old key stays while a binding
// that overlaps it is missing. It also stays if many bindings were created, because that took long
// enough for clients to bind more. If a few were enough, steady subscribing would keep it forever.
func dueUnbinds(unbinds, missing, created []change, views [2]*view) (due []change) {
	if len(created) > spareUnbinds {
		missing = slices.Concat(missing, created)
	}
	left := len(created) + spareUnbinds
	for _, old := range withoutReplaced(unbinds, missing, views) {
		if old.binding.Destination == relayPrefix+message.BridgeTopic {
			if left == 0 {
				continue
			}
			left--
		}
		due = append(due, old)
	}
	return due
}

// createForRelay declares or binds a relay.
func (s *session) createForRelay(ctx context.Context, c change) error {
	switch {
	case c.queue != nil && len(c.queue.Name) > nameMax:
		return declined{fmt.Errorf("the topic's name has more than %d bytes; use a shorter one", nameMax-len(relayPrefix))}
	case c.queue != nil:
		return s.declareRelay(ctx, c)
	case c.binding.IsInexact:
		return declined{errors.New(inexactReason)}
	}
	return s.create(ctx, c)
}

// noteMissingBindings records the bindings that this scan has not found at the source. A new
// binding passes the gate only once a later scan has read it back.
func (s *session) noteMissingBindings(p relayPlan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.relays {
		q.missing = ""
	}
	for _, c := range p.bindings {
		s.relays[c.binding.Destination].missing = "the source lacks the " + c.name(s.name)
	}
}

// endRelays deletes the retired relays that have no bindings and no messages left. It discards
// messages only if their topic was deleted.
func (s *session) endRelays(ctx context.Context, source *view) error {
	var unbound []string
	var isPumped []bool
	s.mu.Lock()
	for name, q := range s.relays {
		if q.isRetired && source.classes[name] == relay && source.feedersOf(name) == "" && s.stability.trusts(name) {
			unbound, isPumped = append(unbound, name), append(isPumped, q.pump != nil)
		}
	}
	s.mu.Unlock()
	counts, err := s.counter.count(unbound)
	if err != nil {
		return err
	}
	var ended []string
	for i, n := range counts {
		if isEmpty := !isPumped[i] && n.consumers == 0 && n.ready == 0; n.exists && (isEmpty || s.isTopicDeleted(ctx, unbound[i])) {
			ended = append(ended, unbound[i])
		}
	}
	if len(ended) > 0 && source.nodes.IsCluster() { // a relay that has just lost its leader seems empty
		if _, err := s.viewSource(ctx); err != nil {
			return err
		}
		ended = slices.DeleteFunc(ended, func(name string) bool { return !s.stability.trusts(name) })
	}
	s.mu.Lock()
	for _, name := range ended {
		s.relays[name].counts[there] = count{} // so that no pump starts
	}
	s.mu.Unlock()
	return s.sides[there].removeAll(ctx, "queues", ended)
}

func (v *vhost) isTopicDeleted(ctx context.Context, relay string) bool {
	topic, _ := topicOfRelay(relay)
	return statusOf(v.sides[here].get(ctx, v.sides[here].path("queues", topic), nil)) == http.StatusNotFound
}

// relayFlow stops the pump of a retired relay once it is empty, so that it can be deleted.
func (q *queue) relayFlow() flow {
	if n := q.counts[there]; !n.exists || q.isRetired && n.ready == 0 {
		return flow{}
	}
	return flow{true, there}
}

const lacksTopic = "RabbitMQ has no such topic, so its clients cannot roll back"

// relayRows returns the report's rows for these objects. The caller holds vhost.mu.
func (v *vhost) relayRows() (rows []importapi.Row) {
	for _, q := range v.relays {
		if q.isRetired && q.counts[there].ready == 0 {
			continue
		}
		row := q.row("topic", q.topic)
		row.Flow, row.Waiting, row.Trouble, row.Lost = q.flow.to(), q.counts[there].ready, q.trouble, q.lost
		row.Verdict, row.Reason = importapi.MayMove, "it gets the messages of both brokers until the migration ends"
		if q.isImporting {
			row.Reason = "the messages from RabbitMQ are appended when its own import is finished"
		}
		if policy := v.limitOn(q); policy != "" {
			row.Reason += "; " + RelayLimitWarning(policy)
		}
		if q.isUnreplicated {
			row.Reason += "; its queue at the source " + unreplicated
		}
		if reason := v.relayBlocker(q); reason != "" {
			row.Withhold(reason)
		}
		row.BlockRollback(lacksTopic)
		rows = append(rows, row)
	}
	return rows
}

func (v *vhost) limitOn(q *queue) (policy string) {
	if v.compared.LimitOn == nil {
		return ""
	}
	return v.compared.LimitOn(q.name)
}

func (v *vhost) relayBlocker(q *queue) string {
	switch n := q.counts[there]; {
	case slices.Contains(v.onlyHere, q.topic) && time.Since(v.deserted) > importapi.VerdictLife:
		return "it captures only the messages that are published at Polylog; migrate all publishers"
	case !q.wasListed && !q.isRetired:
		return cmp.Or(v.conflicts[v.queueObject(q.name)], "its queue at the source is being declared")
	case v.outageBlocker(q) != "":
		return v.outageBlocker(q)
	case !n.exists:
		return fmt.Sprintf("the source cannot reach its queue '%s'; start that queue's node", q.name)
	case q.missing != "":
		return q.missing
	case v.hindered[q.topic] != "":
		return misrouted + v.hindered[q.topic]
	case v.fedBy[q.topic] != "":
		return misrouted + v.fedBy[q.topic]
	case n.consumers > 0:
		return fmt.Sprintf("a client at the source consumes its messages from '%s'; stop that client", q.name)
	}
	return q.forwardingBlocker()
}

// RelayWarning is the text that precedes the names of the topics that get relays.
const RelayWarning = "each bound topic gets a queue " + relayPrefix + "NAME at the source, which grows while Polylog or the importer is down, " +
	"and affects returns, alternate exchanges and nacks like any queue; a message whose own TTL expires there does NOT reach the topic; " +
	"-except-queues excludes a topic"

// RelayLimitWarning describes a policy of the source that limits relays.
func RelayLimitWarning(policy string) string {
	return fmt.Sprintf("the source's %s can DROP or refuse a bound topic's messages while they wait there; exempt the queues %s*", policy, relayPrefix)
}

// CutoverProblem describes a queue that was cut over before the migration began.
const CutoverProblem = "a queue that is cut over to topics gets the source's messages twice, in the topics and in the queue; " +
	"roll the cutover back with `polylog move -from-group`"

// noteDeclaredRelays warns about the relays that the warning at startup did not cover.
func (s *session) noteDeclaredRelays(declared []string) {
	s.mu.Lock()
	for _, name := range declared {
		s.relays[name].declared = time.Now()
	}
	s.mu.Unlock()
	if len(declared) == 0 || s.looked.IsZero() {
		return
	}
	more := ""
	if len(declared) > 1 {
		more = fmt.Sprintf(" and %d more", len(declared)-1)
	}
	s.Warn(fmt.Sprintf("declared %s%s: %s", s.queueObject(slices.Min(declared)), more, RelayWarning))
}
