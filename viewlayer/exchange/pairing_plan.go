package exchange

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A request to pair an exchange is checked completely before anything changes.

// pairWarningsMax keeps the response readable if a warning applies to every topic.
const pairWarningsMax = 20

type pairPlan struct {
	*pairing
	r        *Router
	by       *access.Principal
	x        *exchange
	existing *pairingSet
	steps    []pairStep
	added    int      // topics that are not paired yet
	skipped  []string // names that conflict
	reserved []string
	result   Paired
}

// pairStep creates a topic from the spec, or changes an existing topic.
type pairStep struct {
	spec    topic.Spec
	topic   *topic.Topic
	changes []topic.Change
}

func (p *pairPlan) refuse(format string, args ...any) error {
	return &PairingError{p.Exchange, "cannot be paired, because " + fmt.Sprintf(format, args...)}
}

func (p *pairPlan) warn(format string, args ...any) {
	if n := len(p.result.Warnings); n < pairWarningsMax {
		p.result.Warnings = append(p.result.Warnings, fmt.Sprintf(format, args...))
	} else if n == pairWarningsMax {
		p.result.Warnings = append(p.result.Warnings, "further warnings are not shown")
	}
}

func (r *Router) planPairing(request *PairRequest, x *exchange, existing *pairingSet) (*pairPlan, error) {
	p := &pairPlan{
		pairing: &pairing{Pairing: request.Pairing, Type: x.matches, namespace: request.Namespace},
		r:       r, by: cmp.Or(request.By, access.Unrestricted("", request.Namespace)), x: x, existing: existing, reserved: request.Reserved,
	}
	if err := cmp.Or(p.inherit(), p.checkOptions(), p.checkExchange(), p.allowPattern(request.By)); err != nil {
		return nil, err
	}
	if p.Wildcards != nil && request.Topics == nil {
		p.addWildcards()
	}
	if err := p.checkWildcards(); err != nil {
		return nil, err
	}
	if request.By != nil {
		p.Creator = new(request.By.Identity())
	}
	p.result = Paired{Pairing: p.Pairing, Created: []string{}, Changed: []string{}, Unchanged: []string{}, DryRun: request.DryRun}
	if expiresWithToken(p.by) {
		p.warn("after your token expires, a recreated exchange is not bound again; pair it as an administrator or a stored user")
	}
	wanted := request.Topics
	if wanted == nil {
		names, err := p.findNames()
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			wanted = append(wanted, topic.Spec{Name: name})
		}
	}
	if err := p.planTopics(wanted, request.Topics == nil && p.TopicPer == perKey); err != nil {
		return nil, err
	}
	if err := new(pairTotals).admit(p); err != nil {
		return nil, err
	}
	if request.Topics == nil && p.TopicPer == perExchange {
		return p, p.checkFilters(&p.steps[0])
	}
	return p, nil
}

// pairTotals sums up what the plans for one or more exchanges need.
type pairTotals struct {
	plans, pairings, paired int
	topics, partitions      int64
	exchanges               map[string]string // by topic
}

// admit adds a plan, and checks that it can be applied after the earlier ones.
func (t *pairTotals) admit(p *pairPlan) error {
	needs := "it needs"
	if t.plans++; t.plans == 1 {
		t.exchanges = map[string]string{}
	} else {
		needs = "together with the other exchanges it needs"
	}
	for _, s := range p.steps {
		if other, is := t.exchanges[s.spec.Name]; is && other != p.Exchange {
			return p.refuse("it and exchange %q both need the topic %q; pair them one at a time, and the first gets the topic", other, s.spec.Name)
		}
		t.exchanges[s.spec.Name] = p.Exchange
		if s.topic == nil {
			t.topics, t.partitions = t.topics+1, t.partitions+int64(s.spec.Partitions)
		}
	}
	t.paired += p.added
	if p.earlier() == nil {
		t.pairings++
	}
	isFull := t.pairings > 0 && t.pairings+len(p.existing.in[p.namespace]) > pairedMax
	if isFull || t.paired > 0 && t.paired+p.r.countPaired(p.namespace) > pairedMax {
		return p.refuse("a vhost can have at most %d pairings and as many paired topics; %s", pairedMax, p.withoutPairing())
	}
	if err := p.r.Quota(p.namespace).AdmitTopics(new(logstore.Txn), t.topics, t.partitions); err != nil {
		return fmt.Errorf("exchange %q cannot be paired, because %s %d new topics with %d partitions: %w", p.Exchange, needs, t.topics, t.partitions, err)
	}
	return nil
}

func (p *pairPlan) earlier() *pairing { return p.existing.in[p.namespace][p.Exchange] }

// inherit keeps the options that a repeated request omits.
func (p *pairPlan) inherit() error {
	old := p.earlier()
	if old == nil {
		return nil
	}
	if p.TopicPer != "" && p.TopicPer != old.TopicPer {
		return p.refuse("it already has one topic per %s; unpair it first", old.TopicPer)
	}
	settings := map[string]string{}
	maps.Copy(settings, old.Settings)
	maps.Copy(settings, p.Settings)
	if len(old.Wildcards) > 0 {
		wildcards := map[string]string{}
		maps.Copy(wildcards, p.Wildcards)
		maps.Copy(wildcards, old.Wildcards)
		p.Wildcards = wildcards
	}
	p.Pairing = Pairing{p.Exchange, old.TopicPer, cmp.Or(p.Match, old.Match), cmp.Or(p.Partitions, old.Partitions), settings, p.Wildcards}
	return nil
}

func (p *pairPlan) checkOptions() (err error) {
	switch _, setsRoute := p.Settings[topic.ConfigRouteExchange]; {
	case p.TopicPer != perKey && p.TopicPer != perExchange:
		return &ArgumentError{"topic-per", "it must be key or exchange"}
	case p.TopicPer == perExchange && p.Match != "":
		return &ArgumentError{"match", "it requires -topic-per key"}
	case setsRoute:
		return &ArgumentError{"setting " + topic.ConfigRouteExchange, "the pairing sets it"}
	case p.Partitions < 0 || p.Partitions > topic.PartitionsMax:
		return &topic.PartitionsError{Got: p.Partitions}
	case len(p.Match) > nameMax:
		return checkLength("match", len(p.Match), nameMax)
	}
	if err := p.compile(); err != nil {
		return &ArgumentError{fmt.Sprintf("regular expression %q", p.Match), err.Error()}
	}
	if p.Settings, err = topic.ParseConfig(p.Settings); err != nil {
		return err
	}
	sample := topic.Spec{AckPolicy: topic.Retain, Config: p.configFor("", nil)}
	if why := p.whyUnfit(sample.Preview()); why != "" {
		return p.refuse("with these settings each topic %s; omit that setting", why)
	}
	return p.r.topics.CheckUpgraded(p.Settings)
}

func (p *pairPlan) checkExchange() error {
	switch {
	case p.Exchange == "":
		return &PairingError{access.DefaultExchange, "cannot be paired, because it has no bindings; Kafka clients can use its queues by name"}
	case p.x.Internal:
		return p.refuse("it is internal, and takes no records from Kafka producers; pair the exchange that feeds it, or move its queues without -topics")
	case !slices.Contains([]Type{Direct, Topic, Fanout, Headers}, p.Type):
		return p.refuse("a topic would not get all messages of an exchange of type %s; %s", p.Type, p.withoutPairing())
	case p.TopicPer == perKey && !p.x.usesKeys():
		return p.refuse("a %s exchange ignores routing keys; use -topic-per exchange", p.Type)
	case p.TopicPer == perExchange && p.Type == Direct:
		return p.refuse("no single binding can match all messages of a direct exchange; use -topic-per key")
	}
	return nil
}

func (x *exchange) usesKeys() bool { return x.matches == Direct || x.matches == Topic }

// allowPattern restricts patterns to administrators, because they open the exchange to any user who
// can create a matching topic.
func (p *pairing) allowPattern(by *access.Principal) error {
	if by == nil || p.Match == "" {
		return nil
	}
	if by.IsDelegated() { // the transaction that creates a topic cannot wait for the service
		return &PairingError{p.Exchange, "cannot be paired by a pattern, because the authentication service cannot be asked about future topics; " +
			"pair it as a local administrator"}
	}
	if err := by.AllowTag(access.TagAdministrator); err != nil {
		return fmt.Errorf("only an administrator can change a pairing with -match: %w", err)
	}
	return nil
}

// destinationOf returns the topic or queue to which a binding leads, or nil.
func (r *Router) destinationOf(b *Binding) *topic.Topic {
	if b.ToExchange {
		return nil
	}
	t, _ := r.topics.Find(b.Namespace, b.Destination) // it may just have been deleted
	return t
}

func (p *pairPlan) planTopic(wanted topic.Spec) error {
	if p.TopicPer == perExchange && wanted.Name != p.Exchange {
		return p.refuse("its topic must have the exchange's name, not %q", wanted.Name)
	}
	switch t, err := p.r.topics.Find(p.namespace, wanted.Name); {
	case err == nil:
		return p.planChange(t)
	case !errtype.Is[*topic.UnknownError](err):
		return err
	case slices.Contains(p.reserved, wanted.Name):
		return &conflictError{wanted.Name, "is the queue of a shovel or federation link"}
	}
	deleted, _ := p.r.findDeleted(p.namespace, wanted.Name)
	if string(deleted.Exchange) == p.Exchange {
		wanted.Config = deleted.under(wanted.Config)
	}
	s := topic.Spec{
		Namespace: p.namespace, Name: wanted.Name, Partitions: cmp.Or(wanted.Partitions, p.Partitions, 1),
		AckPolicy: topic.Retain, Durable: true, Config: p.configFor(wanted.Name, wanted.Config),
	}
	if err := cmp.Or(topic.CheckAMQPName(s.Name), p.r.topics.CheckSpec(&s)); err != nil {
		return err
	}
	if err := cmp.Or(p.by.AllowCreate(p.r.topics, &s), p.checkTopic(s.Preview())); err != nil {
		return err
	}
	p.steps, p.result.Created = append(p.steps, pairStep{spec: s}), append(p.result.Created, s.Name)
	if deleted.Exchange == nil {
		p.added++
	}
	return nil
}

// checkTopic checks the permissions first, so that a conflict reveals nothing about other topics.
func (p *pairPlan) checkTopic(t *topic.Topic) error {
	if err := p.r.allowPaired(p.by, p.pairing, t); err != nil {
		return err
	}
	if why := p.whyUnfit(t); why != "" {
		return &conflictError{t.Name, why}
	}
	deleted, _ := p.r.findDeleted(p.namespace, t.Name)
	if other := cmp.Or(p.r.PairedWith(t), string(deleted.Exchange)); p.existing.in[p.namespace][other] != nil && other != p.Exchange {
		return &conflictError{t.Name, fmt.Sprintf("is paired with exchange %q", other)}
	}
	return nil
}

// allowPaired checks the permissions to bind a topic and to route its records.
func (r *Router) allowPaired(by *access.Principal, p *pairing, t *topic.Topic) error {
	return cmp.Or(
		by.Allow(access.Bind, access.Topic(t)), r.AllowReading(by, p.binding(t.Name)),
		by.AllowForwarding(r.topics, access.Topic(t), p.Exchange, nil),
	)
}

// planChange adds the settings that a topic lacks, and updates those that the pairing has given it.
func (p *pairPlan) planChange(t *topic.Topic) (err error) {
	if err := cmp.Or(p.by.Allow(access.AlterConfigs, access.Topic(t)), p.checkTopic(t)); err != nil {
		return err
	}
	step := pairStep{topic: t, spec: topic.Spec{Name: t.Name, Partitions: len(t.Shards)}}
	isPaired, wanted := p.r.PairedWith(t) != "", p.configFor(t.Name, nil)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		switch own, isSet := t.OwnConfig()[name]; {
		case own == wanted[name]:
		case !isSet || isPaired && p.earlier() != nil && own == p.earlier().configFor(t.Name, nil)[name]:
			step.changes = append(step.changes, topic.Change{Op: topic.Set, Name: name, Value: wanted[name]})
		default:
			p.warn("topic %q keeps its own %s=%s; change it with 'polylog topic set'", t.Name, name, own)
		}
	}
	if !t.IsRouted() && slices.ContainsFunc(t.Shards, p.hasRecords) {
		p.warn("topic %q already has records; those from Kafka producers have not reached the queues, and stay only in the topic", t.Name)
	}
	if len(t.Shards) < p.Partitions {
		p.warn("topic %q keeps its partition count of %d; raise it with 'polylog topic set'", t.Name, len(t.Shards))
	}
	if step.spec.Config, err = p.r.topics.Validate(t, step.changes); err != nil {
		return fmt.Errorf("topic %q: %w", t.Name, err)
	}
	if !isPaired {
		p.added++
	}
	if isPaired && step.changes == nil && p.r.hasPairedBinding(p.pairing, p.x, t) {
		p.result.Unchanged = append(p.result.Unchanged, t.Name)
	} else {
		p.result.Changed = append(p.result.Changed, t.Name)
	}
	p.steps = append(p.steps, step)
	return p.by.AllowChanges(p.r.topics, t, step.changes)
}

func (p *pairPlan) hasRecords(sh logstore.Shard) bool {
	n, _ := p.r.store.Live(sh) // a deleted topic has none
	return n > 0
}

func (r *Router) hasPairedBinding(p *pairing, x *exchange, t *topic.Topic) bool {
	_, exists := r.store.Get(p.bindingKey(x, t.Name, t.ID))
	return exists
}

func (p *pairPlan) checkFilters(step *pairStep) error {
	s, bound, advice := &step.spec, p.boundPartitions(), "use -topic-per key, or set route.key=key and send the routing key as the record key"
	if bound > 0 {
		advice = fmt.Sprintf("use -partitions %d route.key=topic-partition", bound)
	}
	if key, found := p.r.unreachedKey(p.pairing, s.Config, s.Partitions); found {
		return p.refuse("no Kafka record would match the binding key %q; %s", key, advice)
	}
	// Spring's Kafka producers use all partitions of a topic, whatever their own partition count is.
	if bound > 0 && bound < s.Partitions && s.Config[topic.ConfigRouteKey] == "topic-partition" {
		reason := fmt.Sprintf("no queue is bound with the key %q, so the partitioned queues would miss that partition's records", keyOfPartition(p.Exchange, bound))
		if step.topic == nil { // partitions cannot be removed later
			return p.refuse("%s; bind its queue, or %s", reason, advice)
		}
		p.warn("%s", reason)
	}
	return nil
}

// boundPartitions counts the consecutive binding keys EXCHANGE-0, EXCHANGE-1 and so on.
func (p *pairPlan) boundPartitions() (n int) {
	keys, _ := p.r.boundKeys(p.pairing)
	for p.Type == Topic && keys[keyOfPartition(p.Exchange, n)] {
		n++
	}
	return n
}

// unreachedKey returns a binding key of a queue that no record of the exchange's one topic reaches.
func (r *Router) unreachedKey(p *pairing, config map[string]string, partitions int) (key string, found bool) {
	var keys []keyPattern
	switch config[topic.ConfigRouteKey] {
	case "topic":
		keys = append(keys, keyPattern(p.Exchange))
	case "topic-partition":
		for i := range partitions {
			keys = append(keys, keyPattern(keyOfPartition(p.Exchange, i)))
		}
	}
	if p.Type != Topic || keys == nil { // no binding filters by key, or the producers choose the keys
		return "", false
	}
	bindings, reached := r.BindingsFrom(p.namespace, p.Exchange), map[string]bool{}
	for _, b := range bindings {
		reached[b.Destination] = reached[b.Destination] || slices.ContainsFunc(keys, keyPattern(b.Key).overlaps)
	}
	for _, b := range bindings {
		if !reached[b.Destination] && b.Destination != p.Exchange {
			return b.Key, true
		}
	}
	return "", false
}
