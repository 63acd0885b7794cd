package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// delayMax is the TTL in ms at or above which a file's queue is assumed to have consumers, and not
// to be a delay queue.
const delayMax = 5 * 60 * 1000

// losses has the code of each feature that a consumer group lacks, and its policy key.
var losses = [][2]string{
	{"ttl", "message-ttl"}, {"dead-letters", "dead-letter-exchange"}, {"delivery-limit", "delivery-limit"},
	{"retry-delay", "delayed-retry-min"}, {"priorities", "max-priority"}, {"length-limit", "max-length"}, {"size-limit", "max-length-bytes"},
}

func (p *planner) planServices() {
	names, together := sorted(p.Queues), map[[2]string][]string{}
	for _, name := range names {
		if q := p.Queues[name]; len(q.Cutover) > 0 {
			cutover := [2]string{q.Group, q.Cutover[0]}
			together[cutover] = append(together[cutover], name)
		}
	}
	deadLetters, ordered := p.deadLetterQueues(), map[string]bool{}
	for _, name := range names {
		if q := p.Queues[name]; q.needsOrder() && p.whyStays(name) == "" {
			for _, t := range p.eventTopicsOf(name, q) {
				ordered[t] = true
			}
		}
	}
	p.out.Queues = make([]Service, 0, len(names))
	for _, name := range names {
		q, moved := p.Queues[name], []string{name}
		if len(q.Cutover) > 0 {
			moved = together[[2]string{q.Group, q.Cutover[0]}]
		}
		s := Service{Name: name, Stays: p.whyStays(name)}
		if s.Stays == "" {
			s.DeadLetters = deadLetters[name]
			if q.ShareGroup != "" && q.Group == "" && !q.needsOrder() {
				p.planShared(&s, q)
			} else {
				p.planSwitch(&s, q, moved, ordered)
			}
		}
		if s.Stays == "delay" && q.expires() {
			s.Advice = []string{"it expires, and Kafka producers cannot declare it again; retry with a share group and the policy key delayed-retry-min instead"}
		}
		p.out.Queues = append(p.out.Queues, s)
	}
}

func (p *planner) whyStays(name string) string {
	switch q := p.Queues[name]; {
	case q.Group != "":
	case q.Kind == policy.Stream:
		return "stream"
	case q.Linked, links.IsFederationQueue(name):
		return "link"
	case q.isTemporary():
		return "temporary"
	case p.isDelay(q):
		return "delay"
	}
	return ""
}

func (p *planner) isDelay(q *Queue) bool {
	ttl, hasTTL := q.setting("message-ttl").Int()
	return q.Delays || hasTTL && q.has("dead-letter-exchange") && q.Consumers == 0 && (!p.FromFile || ttl < delayMax)
}

// planSwitch fills in a service. moved lists the queues that its commands must name together, and
// ordered holds the topics that must not gain partitions.
func (p *planner) planSwitch(s *Service, q *Queue, moved []string, ordered map[string]bool) {
	topics := p.eventTopicsOf(s.Name, q)
	if _, _, blocked := p.readersOf(s.Name, topics); blocked != nil && topics != nil && q.Cutover == nil && p.budget.left >= 0 {
		topics, s.Advice = nil, append(s.Advice, "its group reads the queue itself, because a topic permission or an ACL keeps user "+
			Quote(blocked.name)+" from the event topics")
	}
	if topics != nil && !slices.ContainsFunc(q.Cutover, func(name string) bool { return !slices.Contains(topics, name) }) {
		p.replaced[s.Name] = !s.DeadLetters || q.Cutover != nil // a dead-letter queue's switch may never happen
	} else if topics = q.Cutover; topics != nil && q.Addressed {
		s.Advice = append(s.Advice, "its group misses what AMQP clients publish to it through the default exchange; roll back, and plan again")
	} else if topics != nil && !p.Partial {
		s.Advice = append(s.Advice, "its topics differ from its bindings, so delete the queue only if it stays empty")
	}
	s.Group, s.Done, s.Switch = cmp.Or(q.Group, s.Name), q.Group != "" && len(topics) == len(q.Cutover), []Command{}
	flags := []string{"-to-group", s.Group}
	if topics != nil {
		flags = append(flags, "-topics", strings.Join(topics, ","))
	} else {
		topics = []string{s.Name}
	}
	for _, name := range topics {
		s.Topics = append(s.Topics, topic.KafkaName(name))
	}
	s.Rollback = []Command{p.command("move", moved, "-from-group", s.Group)}
	if !s.Done {
		if q.ShareGroup == s.Group { // the queue refuses its members, but it has taken the name
			s.Switch = append(s.Switch, p.command("group delete", []string{s.Group}))
		}
		s.Switch = append(s.Switch, p.command("move", moved, flags...))
		p.addLosses(s, q, topics, ordered)
	}
	planGrants := func() {
		p.planRetrying(s, q)
		p.planReading(s, topics)
	}
	if !p.prefersShare(s, q) {
		planGrants()
		return
	}
	// Only the alternative needs this topic and these grants, and the share group needs the queue.
	x, _ := q.deadLetterExchange()
	s.Share, s.Switch = p.shareCommands(s, q), slices.Concat(p.forGroups[x], p.grantsOf(planGrants), s.Switch)
	p.replaced[s.Name] = false
}

// eventTopicsOf returns the sorted topics that together get each of the queue's messages once, or
// nil if the group must read the queue itself.
func (p *planner) eventTopicsOf(name string, q *Queue) (topics []string) {
	filters := q.Validates || q.has("message-deduplication", "schema-validation")
	if q.Group != "" && q.Cutover == nil || q.Route.Exchange != "" || filters || q.Addressed || p.Partial || p.byName.mayMatch(name) {
		return nil
	}
	if q.Cutover == nil && p.mayBeAddressed() {
		return nil
	}
	var hasWildcard, getsDeadLetters bool
	keys := map[string]*keySet{}
	for _, b := range p.into[name] {
		a := p.addressOf(b)
		event := p.events[a]
		if event == "" || !b.Arguments.IsEmpty() || strings.Contains(event, ",") || p.byName.mayMatch(event) {
			return nil
		}
		topics, keys[a.exchange] = append(topics, event), cmp.Or(keys[a.exchange], &keySet{})
		keys[a.exchange].add(a.key)
		choosesKey := event != a.key || p.Topics[event] != nil && p.Topics[event].Route.Key != fromTopic
		hasWildcard, getsDeadLetters = hasWildcard || choosesKey && a.key != eventtopic.AnyKey, getsDeadLetters || p.deadLetters[a.exchange]
	}
	slices.Sort(topics)
	// A record of a wildcard's topic can have any key, so move cannot rule out that it returns as a
	// dead letter.
	if topics = slices.Compact(topics); hasWildcard && getsDeadLetters || len(topics) > eventtopic.CutoverMax {
		return nil
	}
	if q.needsOrder() && q.Cutover == nil && p.isSpread(topics) {
		return nil
	}
	for _, set := range keys {
		if set.mayOverlap() {
			return nil
		}
	}
	return topics
}

// partitionsOf returns the partition count of a queue, or of an existing or planned topic.
func (p *planner) partitionsOf(name string) int {
	if t := p.Topics[name]; t != nil {
		return t.Partitions
	}
	if q := p.Queues[name]; q != nil {
		return max(q.Partitions, 1)
	}
	if x := p.Exchanges[p.holds[name].exchange]; x != nil {
		return max(x.Partitions, 1)
	}
	return 1 // the topic of a cutover was deleted
}

func (p *planner) isSpread(topics []string) bool {
	return len(topics) > 1 || len(topics) == 1 && p.partitionsOf(topics[0]) > 1
}

func (p *planner) addLosses(s *Service, q *Queue, topics []string, ordered map[string]bool) {
	s.Loses = []string{}
	if p.isSpread(topics) {
		way := "each partition keeps its order; to keep the queue's order, leave it on AMQP, or use a share group with one member"
		if q.Cutover == nil && p.partitionsOf(s.Name) == 1 {
			way = fmt.Sprintf("to keep the order, let the group read topic %s, and do not delete the queue; switch with: %s",
				topic.KafkaName(s.Name), p.command("move", []string{s.Name}, "-to-group", s.Group))
		}
		s.Loses, s.Advice = append(s.Loses, "order"), append(s.Advice, way)
	}
	for _, loss := range losses {
		if q.has(loss[1]) {
			s.Loses = append(s.Loses, loss[0])
		}
	}
	if !q.needsOrder() && (p.FromFile || q.Consumers > 1) {
		s.Loses = append(s.Loses, "parallelism")
		p.addPartitions(s, q, topics, ordered)
	}
	if advice := p.retryAdvice(q); advice != "" {
		p.texts[advice] = cmp.Or(p.texts[advice], advice) // intern the text, because a policy can give the same long advice to every queue
		s.Advice = append(s.Advice, p.texts[advice])
	}
}

func (p *planner) retryAdvice(q *Queue) string {
	x, has := q.deadLetterExchange()
	key, hasKey := q.deadLetterKey()
	const retry = "to retry or dead-letter a record, produce it "
	switch target := p.Exchanges[x]; {
	case has && x == "" && p.Queues[key] != nil && !p.mayVanish(p.Queues[key]):
		return retry + "to topic " + topic.KafkaName(key)
	case target == nil || target.Internal:
		return ""
	case p.forGroups[x] != nil && hasKey:
		return fmt.Sprintf(retry+"to topic %s with the record key %s", topic.KafkaName(p.targets[x][0].topic), Quote(key))
	case p.forGroups[x] != nil:
		return fmt.Sprintf(retry+"to topic %s with its routing key as the record key", topic.KafkaName(p.targets[x][0].topic))
	case hasKey:
		return fmt.Sprintf(retry+"as listed for exchange %s and key %s", Quote(x), Quote(key))
	}
	return fmt.Sprintf(retry+"as listed for exchange %s and its original key", Quote(x))
}

func (p *planner) addPartitions(s *Service, q *Queue, topics []string, ordered map[string]bool) {
	wanted := min(q.Consumers, topic.MovedPartitionsMax/len(topics))
	for _, name := range topics {
		has := p.partitionsOf(name)
		// Such a queue's partitions hold its priorities.
		isFixed := name == s.Name && (q.has("max-priority") || q.Kind == policy.Quorum && has > 1)
		if has < wanted && !isFixed && !ordered[name] {
			s.Scale = append(s.Scale, p.command("topic set", []string{name, "record.key=none"}, "-partitions", strconv.Itoa(wanted)))
		}
	}
}
