package definitions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// RabbitMQ ignores these lists.
const (
	topicsSection        = "polylog_topics"         // those that are neither declared nor paired
	queueSettingsSection = "polylog_queue_settings" // what a queue's declaration does not restore
	topicBindingsSection = "polylog_topic_bindings"
)

// topicEntry is an entry of topicsSection or queueSettingsSection.
type topicEntry struct {
	Partitions int               `json:"partitions"` // 0 if they stand for priorities
	Settings   map[string]string `json:"settings"`
	Paused     bool              `json:"paused"`
	// WasKafkaTopic means that the queue has adopted a Kafka topic, and so retains its records.
	WasKafkaTopic bool `json:"was_kafka_topic"`
	// AutoCreated names the protocol that has created the topic, so that a queue can still adopt it.
	AutoCreated string `json:"auto_created"`
	// Stream means that the topic was declared as a stream.
	Stream bool `json:"stream"`
	// Kafka's tools read these back.
	Factor     int      `json:"replication_factor"`
	SetByKafka []string `json:"set_by_kafka"`
}

func describeSettings(t *topic.Topic) object {
	settings := map[string]string{}
	maps.Copy(settings, t.OwnConfig())
	o := object{"vhost": t.Namespace, "name": t.Name, "settings": settings}
	if t.Priorities == nil {
		o["partitions"] = len(t.Shards)
	}
	if n := t.ReplicationFactor(); n != 0 {
		o["replication_factor"] = n
	}
	return o
}

// exportQueueSettings adds an entry unless a queue is only what its arguments make it.
func exportQueueSettings(c *api.Call, t *topic.Topic, sections map[string][]object) {
	declared, err := c.Queues.DeclaredSpec(t)
	o := describeSettings(t)
	isPlain := err == nil && maps.Equal(t.OwnConfig(), declared.Config) && t.ReplicationFactor() == 0 &&
		(len(t.Shards) == declared.Partitions || t.Priorities != nil)
	if c.Queues.IsPaused(t) && t.MovedTo == "" {
		o["paused"], isPlain = true, false
	}
	if t.WasKafkaTopic() {
		o["was_kafka_topic"], isPlain = true, false
	}
	if !isPlain {
		sections[queueSettingsSection] = append(sections[queueSettingsSection], o)
	}
}

// exportTopics adds the topics that no other list has, and returns the names of those whose
// bindings belong in topicBindingsSection.
func exportTopics(c *api.Call, topics []*topic.Topic, paired map[topic.ID]bool, sections map[string][]object) (bound map[string]bool) {
	bound = map[string]bool{}
	for _, t := range topics {
		if group, _ := c.Queues.CutoverOf(t); cmp.Or(group, t.MovedTo) != "" {
			leaveOut(sections, "the cutover of queue %q in vhost %q to group %q", t.Name, t.Namespace, cmp.Or(group, t.MovedTo))
		}
		if t.IsDeclared() || t.IsReadOnly() || t.Hidden {
			continue
		}
		if paired[t.ID] { // the pairing restores its own binding
			bound[t.Name] = len(c.Router.BindingsTo(t)) > 1
			continue
		}
		o := describeSettings(t)
		if t.Implicit != topic.Explicit {
			o["auto_created"] = t.Implicit.String()
		}
		if queue.IsStreamed(c.Store, t) {
			o["stream"] = true
		}
		// Kafka clients see the other settings as the topic's own anyway.
		byKafka := slices.DeleteFunc(slices.Sorted(maps.Keys(t.OwnConfig())), func(name string) bool {
			return !t.IsExplicit(name) || !t.IsRouted() && !topic.IsOwnSetting(name)
		})
		if len(byKafka) > 0 {
			o["set_by_kafka"] = byKafka
		}
		sections[topicsSection], bound[t.Name] = append(sections[topicsSection], o), true
	}
	return bound
}

func (im *importing) readTopicEntry(f *api.Fields) (key named, e topicEntry, err error) {
	key = named{im.vhostOf(f), f.Required("name")}
	f.DecodeAll(&e)
	if f.Err == nil && (e.Partitions < 0 || e.Partitions > topic.PartitionsMax) {
		f.Refuse("partitions", fmt.Sprintf("must be from 1 to %d", topic.PartitionsMax))
	}
	if f.Err == nil {
		e.Settings, err = topic.ParseConfig(e.Settings)
	}
	return key, e, cmp.Or(f.Err, err)
}

// isUnchanged reports whether a name exists, and warns if the file describes it differently. An
// import may run at every start, so it must not undo an operator's change.
func (im *importing) isUnchanged(key named, e topicEntry) bool {
	t, err := im.Topics.Find(key.vhost, key.name)
	if err == nil && (len(t.Shards) < e.Partitions || !maps.Equal(t.OwnConfig(), e.Settings)) {
		im.warn("the settings of %.255q in vhost %.255q were NOT applied, because it exists; use 'polylog topic set'", key.name, key.vhost)
	}
	return err == nil
}

// readQueueSettings keeps an entry for readQueue, which applies it to a new queue.
func (im *importing) readQueueSettings(f *api.Fields) (func() error, error) {
	key, e, err := im.readTopicEntry(f)
	if err == nil && !im.isUnchanged(key, e) {
		im.queueSettings[key], err = e, im.Topics.CheckUpgraded(e.Settings)
	}
	return nil, err
}

// configureQueue gives a queue that was just declared the settings of an entry.
func (im *importing) configureQueue(d queue.Declaration, e topicEntry) error {
	q, err := im.Queues.Find(d.Namespace, d.Name, "")
	if err != nil {
		return err
	}
	t := q.Topic()
	var changes []topic.Change
	for _, name := range slices.Sorted(maps.Keys(t.OwnConfig())) {
		if _, isSet := e.Settings[name]; !isSet {
			changes = append(changes, topic.Change{Op: topic.Reset, Name: name})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.Settings)) {
		// A policy that overrides the setting refuses another value, which would have no effect.
		if old, isSet := t.OwnConfig()[name]; (!isSet || old != e.Settings[name]) && (t.Imposed() == nil || t.Imposed().Overrides[name] == "") {
			changes = append(changes, topic.Change{Op: topic.Set, Name: name, Value: e.Settings[name]})
		}
	}
	if changes != nil {
		err = im.Topics.Alter(im.Ctx, t, changes)
	}
	if err == nil && e.Partitions > len(t.Shards) {
		err = im.Topics.Grow(im.Ctx, t, e.Partitions)
	}
	if err == nil && e.Factor != 0 {
		err = im.Topics.SetReplicationFactor(im.Ctx, t, e.Factor, 0)
	}
	if err == nil && e.Paused {
		err = q.Pause(im.Ctx)
	}
	return err
}

func (im *importing) readTopic(f *api.Fields) (func() error, error) {
	key, e, err := im.readTopicEntry(f)
	if err != nil {
		return nil, err
	}
	if im.queues[key] || im.topics[key] {
		return nil, fmt.Errorf("the file has another queue or topic named %.255q", key.name)
	}
	im.topics[key] = true
	s := topic.Spec{
		Namespace: key.vhost, Name: key.name, Partitions: max(e.Partitions, 1), AckPolicy: topic.Retain, Durable: true,
		Config: e.Settings, ReplicationFactor: e.Factor, SetByKafka: e.SetByKafka,
	}
	for _, by := range []topic.Implicit{topic.ImplicitKafka, topic.ImplicitMQTT} {
		if e.AutoCreated == by.String() {
			s.Implicit = by
		}
	}
	if im.isUnchanged(key, e) {
		return nil, nil
	}
	im.created["topics"]++
	return func() error {
		_, err := im.Topics.Create(im.Ctx, s)
		if errtype.Is[*topic.ExistsError](err) { // a client has come first
			return nil
		} else if err != nil || !e.Stream {
			return err
		}
		return im.declareAsStream(key)
	}, im.Topics.CheckSpec(&s)
}

// declareAsStream makes the consumers of an existing topic read it as a stream.
func (im *importing) declareAsStream(key named) error {
	d, err := queue.StreamDeclaration(key.vhost, key.name)
	if err == nil {
		_, err = im.Queues.Declare(im.Ctx, d)
	}
	return err
}
