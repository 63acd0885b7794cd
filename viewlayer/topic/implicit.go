package topic

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
)

// Implicit says which protocol created a topic only because a client used its name. Nobody has
// chosen what such a topic is, so the first declaration of a queue may adopt it.
type Implicit uint8

const (
	// Explicit is a topic that somebody created on purpose, or that an earlier release created.
	Explicit Implicit = iota
	// ImplicitKafka is a topic whose metadata a Kafka client asked for.
	ImplicitKafka
	// ImplicitMQTT is a topic to which an MQTT client published.
	ImplicitMQTT
)

var implicitNames = []string{Explicit: "", ImplicitKafka: "kafka", ImplicitMQTT: "mqtt"}

// String returns the protocol's name, or "" for Explicit.
func (i Implicit) String() string {
	if int(i) >= len(implicitNames) {
		return ""
	}
	return implicitNames[i]
}

func parseImplicit(name string) Implicit { return Implicit(max(slices.Index(implicitNames, name), 0)) }

// Adopt turns an implicit topic into what the spec describes, durably. The topic keeps its id, its
// records, its partitions, and the settings that the spec lacks. Its explicit retention limits also
// override those of a declaration. A deleted queue loses what its declaration and policies had
// set. The error matches logstore.ErrConflict if the topic has changed since it was looked up.
func (c *Catalog) Adopt(ctx context.Context, t *Topic, s Spec) (*Topic, error) {
	config := map[string]string{}
	maps.Copy(config, t.Config)
	overridden := t.overriddenLimits(&s)
	if t.IsDeletedQueue() {
		maps.DeleteFunc(config, func(name, _ string) bool { return t.notes.Sources[name].Inherited })
		s.HasKafkaRecords = t.WasKafkaTopic()
	}
	maps.Copy(config, s.Config)
	for name := range overridden {
		config[name] = t.Config[name]
	}
	s.Config = config
	if t.IsDeletedQueue() {
		s.Priorities = t.redeclaredPriorities(&s)
	} else if s.Priorities != nil {
		s.Priorities = s.Priorities.laidOver(len(t.Shards))
	}
	if s.Priorities != nil {
		s.Partitions = len(s.Priorities.Of)
	}
	s.Partitions = max(s.Partitions, len(t.Shards))
	if err := s.check(); err != nil {
		return nil, err
	}
	s.ExpectsReaders = c.MarksReaders() // a consumer without a group may be waiting for the first record
	adopted := s.topic()
	adopted.keepNotes(t, overridden)
	adopted.ID, adopted.Created, adopted.Adopted = t.ID, t.Created, true
	if t.IsDeletedQueue() && adopted.isTemporary() {
		adopted.Adopted = false // the mark would make the queue permanent
	} else if !t.LogAppendTime() {
		adopted.arrivals, adopted.AdoptedAt = c.arrivalsUntilNow(t)
	}
	adopted.policyChanged = t.policyChanged || adopted.AckPolicy != t.AckPolicy
	txn := logstore.Txn{If: append([]logstore.Condition{t.Unchanged()}, s.With.If...), Do: slices.Clone(s.With.Do)}
	if err := c.admit(&txn, t, adopted, s.Partitions); err != nil {
		return nil, err
	}
	growing := *adopted
	growing.Shards = t.Shards
	if err := c.addPartitions(&txn, &growing, s.Partitions); err != nil {
		return nil, err
	}
	txn.Do = append(c.forgetFetch(txn.Do, t), logstore.Put(t.key, adopted.encode(s.Partitions)))
	if adopted.IsQueue() && !t.IsDeletedQueue() {
		txn.Do = c.restartRetention(txn.Do, t)
	}
	for _, v := range c.views {
		txn.Do = append(txn.Do, v.Creating(adopted)...)
	}
	if err := c.indexCapture(&txn, adopted, t.captures); err != nil {
		return nil, err
	}
	res, err := c.store.Commit(ctx, txn)
	adopted.Audit(ctx, "adopt", s.auditDetails(), err)
	if err != nil {
		return nil, fmt.Errorf("adopting topic '%s': %w", t.Name, err)
	}
	c.changed(t)
	c.spreadRules(ctx, res.Seq, t)
	c.spreadCapture(ctx, res.Seq, adopted)
	c.noteDeviceMessages(t, adopted)
	return c.Current(t)
}

// overriddenLimits returns the retention limits of a declaration that the topic has set explicitly.
// Replacing them could delete records, and a Kafka tool would set them again.
func (t *Topic) overriddenLimits(s *Spec) map[string]string {
	limits := map[string]string{}
	for _, name := range []string{ConfigRetentionMillis, ConfigRetentionBytes} {
		value, isSet := s.Config[name]
		isKept := t.IsDeletedQueue() && t.Config[name] != "" && !t.notes.Sources[name].Inherited
		if isSet && s.Arguments != nil && (isKept || t.IsExplicit(name)) {
			limits[name] = value
		}
	}
	return limits
}

// laidOver returns the priorities for a topic that already has partitions. Those partitions get the
// default priority, and the other priorities get new ones.
func (p *Priorities) laidOver(partitions int) *Priorities {
	others := slices.DeleteFunc(slices.Clone(p.Of), func(level uint8) bool { return level == p.Default })
	return &Priorities{Max: p.Max, Default: p.Default, Of: append(slices.Repeat([]uint8{p.Default}, partitions), others...)}
}

// IsAbandoned reports whether an MQTT publish created the topic longer ago than its retention, and
// retention has left no record in it. A topic with settings of its own is never abandoned, nor is
// one that a client of another protocol has used (reliance.go). The conditions hold while the topic
// remains abandoned.
func (c *Catalog) IsAbandoned(t *Topic, d Defaults) (still []logstore.Condition, abandoned bool) {
	if t.Implicit != ImplicitMQTT || len(t.Config) > 0 || t.policyChanged || t.isPermanent() || d.Retention < 0 ||
		c.now().UnixMilli()-t.Created < d.Retention.Milliseconds() || len(t.Shards) > logstore.MaxConditions/2 {
		return nil, false
	}
	for _, sh := range t.Shards {
		first, next, err := c.store.Bounds(sh)
		if err != nil || first < next {
			return nil, false
		}
		still = append(still, logstore.NextIs(sh, next))
	}
	return append(still, t.Unchanged()), true
}
