package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/gateway/importer"
	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/internal/loglimit"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// kafkaTopic is a topic of the source, with its state at the node.
type kafkaTopic struct {
	name       string // Kafka's name for the topic
	id         [16]byte
	partitions []*kafkaPartition
	requested  importapi.Topic
	granted    importapi.Topic // the last request that the node has applied
	state      importapi.State

	operations   int32 // bit set of the operations that the source allows the importer
	messageBytes int   // the source's limit for a batch; 0 if it is not known
	isOfPolylog  bool  // the source is a Polylog
	isCompacted  bool  // the topic is compacted at the source
	notBegun     error // why some partitions have no position for the reverse copy
	waitWarnings loglimit.Limiter
	oldFormat    error // see checkFormat

	tombstoneMillis int64     // the source's delete.retention.ms; negative if it is not known
	ends            int64     // the sum of the partitions' ends at the source
	written         time.Time // when that sum was last seen to change
}

type kafkaPartition struct {
	topic              *kafkaTopic
	index, leader      int32
	start, stable, end int64     // the topic is compacted at the source
	next               int64     // the offsets below this are stored by the node, or in flight
	copied             int64     // records copied by this process
	served             time.Time // when a fetch last returned records
	back               *wayBack  // nil unless some importer copies the partition back
	sentBack           int64     // offsets copied back while this process was writing
	last               lastRecord
	sound              time.Time // only tombstones that were written after this time can have been missed
	purgeChecked       int64     // the start offset for which wasPurged was computed
	wasPurged          bool
}

func (p *kafkaPartition) String() string {
	return fmt.Sprintf("partition %d of topic '%s'", p.index, p.topic.name)
}

// forbids reports whether the source is known to refuse the importer an operation. Every listed
// topic allows Describe, so a source that omits that bit does not report permissions.
func (t *kafkaTopic) forbids(operation kmsg.ACLOperation) bool {
	return t.operations&(1<<kmsg.ACLOperationDescribe) != 0 && t.operations&(1<<operation) == 0
}

// behind returns how many offsets are still to be copied.
func (t *kafkaTopic) behind() (n int64) {
	if t.flowsBack() {
		return 0
	}
	for _, p := range t.partitions {
		n += max(p.stable-max(p.next, p.start), 0)
	}
	return n
}

// isWrittenLate reports whether others have written at the source since the topic was finished.
func (t *kafkaTopic) isWrittenLate() bool {
	return slices.ContainsFunc(t.partitions, func(p *kafkaPartition) bool { return p.lateEnd() > 0 })
}

// lateEnd returns the offset after the last record that only the source has, or 0 if there is none.
func (p *kafkaPartition) lateEnd() int64 {
	if p.back != nil {
		return p.back.ForeignEnd
	}
	if p.topic.flowsBack() && p.end > p.next {
		return p.end
	}
	return 0
}

// hasLateRecords reports whether a group at this offset of the source has yet to read a record that
// only the source has.
func (p *kafkaPartition) hasLateRecords(at int64) bool {
	return p.lateEnd() > p.start && (p.back == nil || at < p.lateEnd())
}

func (t *kafkaTopic) setState(s importapi.State) {
	t.state = s
	for i, p := range t.partitions {
		p.next = 0
		if i < len(s.Ends) {
			p.next = s.Ends[i]
		}
		p.adopt(s.Back)
	}
}

// survey scans the source's topics and offsets, and the node's progress. Unless onlyCheck is set,
// the node creates or adjusts the topics.
func (k *Kafka) survey(ctx context.Context, onlyCheck bool) error {
	// Query the node first, so that a second importer cannot have advanced it beyond the source's end
	// offset.
	if err := k.readStates(ctx); err != nil {
		return err
	}
	if err := k.readSource(ctx); err != nil {
		return err
	}
	err := importer.Each(ctx, importer.Calls, k.sortedTopics(), func(ctx context.Context, t *kafkaTopic) error {
		if t.state.Source != "" && reflect.DeepEqual(t.requested, t.granted) {
			return nil
		}
		var s importapi.State
		if err := k.Post(ctx, k.Vhost, fmt.Sprintf("topic?dry_run=%t", onlyCheck), t.requested, &s); err != nil {
			return k.OrLeave(ctx, topicObject(t.name), err)
		}
		t.setState(s)
		for i, millis := range s.Written[:min(len(s.Written), len(t.partitions))] {
			t.partitions[i].noteWritten(millis)
		}
		if !onlyCheck {
			t.granted = t.requested
		}
		k.WarnAll(s.Warnings)
		return nil
	})
	if err != nil {
		return err
	}
	k.dropAside()
	if err := k.readAllTails(ctx); err != nil {
		return err
	}
	total := k.Done.Load()
	for _, t := range k.sortedTopics() {
		total += t.behind()
		if k.Back {
			total += t.backlog()
		}
		if err := k.compare(ctx, t); err != nil {
			return ofTopic(t.name, err)
		}
	}
	k.Total.Store(total)
	return nil
}

// compare reports the partitions in which the source does not continue the node's records.
func (k *Kafka) compare(ctx context.Context, t *kafkaTopic) error {
	for _, p := range t.partitions {
		switch {
		case p.lateEnd() > 0:
			k.WarnOnce("topic '%s' was written at the source after its import was finished; those records are NOT copied", t.name)
		case t.flowsBack():
		case p.end < p.next: // a second importer may have been faster, so this may be temporary
			return fmt.Errorf("%v ends at offset %d at the source, and at %d here: the source has lost records", p, p.end, p.next)
		case p.start > p.next && (p.next > 0 || !k.histories.of(t.state).complete.IsZero()):
			if is, err := k.isPurged(ctx, p); err != nil {
				return err
			} else if is {
				continue
			}
			k.histories.lose(t.state, importapi.Loss{
				What: fmt.Sprintf("partition %d: the source has removed the offsets %d to %d before they were copied", p.index, p.next, p.start-1),
			})
			k.Leave(fmt.Sprintf("the offsets %d to %d of %v", p.next, p.start-1, p), errors.New("the source has removed them before they were copied"))
		}
	}
	return nil
}

func (k *Kafka) readStates(ctx context.Context) error {
	states, err := k.States(ctx, k.Vhost)
	if err != nil {
		return err
	}
	byName := map[string]importapi.State{}
	for _, s := range states {
		byName[topic.KafkaName(s.Name)] = s
	}
	for name, before := range k.states {
		// An older node reports no id, so only a topic's absence can be detected there.
		if now, exists := byName[name]; !exists || now.ID != before.ID && now.ID != "" && before.ID != "" {
			k.forget(name, before)
		}
	}
	k.states = byName
	for _, t := range k.topics {
		t.setState(byName[t.name])
	}
	return nil
}

// forget drops the cached offsets of a topic that was deleted here. They would refer to different
// records in a new topic of that name.
func (k *Kafka) forget(name string, deleted importapi.State) {
	for _, g := range k.groups {
		delete(g.written, deleted.Name)
		delete(g.refused, deleted.Name)
		maps.DeleteFunc(g.translated, func(key topicPartition, _ offsetPair) bool { return key.topic == name })
	}
	for _, h := range k.groupsHere {
		maps.DeleteFunc(h.settled, func(key topicPartition, _ int64) bool { return key.topic == name })
	}
	k.histories.forget(deleted)
}

// isFromSource reports whether the node's topic of this name was imported from this cluster.
func (k *Kafka) isFromSource(name string) bool {
	return strings.HasPrefix(k.states[name].Source, k.sourcePrefix())
}

// isBegun is like isFromSource, but only for an unfinished topic.
func (k *Kafka) isBegun(name string) bool { return k.isFromSource(name) && !k.states[name].Finished }

func (k *Kafka) readSource(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	if err := k.readMetadata(ctx); err != nil || len(k.topics) == 0 {
		return err
	}
	if err := k.readSettings(ctx); err != nil || len(k.topics) == 0 {
		return err
	}
	names := slices.Collect(maps.Keys(k.topics))
	for _, bound := range []struct {
		list func(context.Context, ...string) (kadm.ListedOffsets, error)
		set  func(*kafkaPartition, int64)
	}{
		{k.admin.ListStartOffsets, func(p *kafkaPartition, o int64) { p.start = o }},
		{k.admin.ListEndOffsets, func(p *kafkaPartition, o int64) { p.end = o }},
		// The stable offset is last, so that a lower one always means an open transaction.
		{k.admin.ListCommittedOffsets, func(p *kafkaPartition, o int64) { p.stable, p.end = o, max(o, p.end) }},
	} {
		listed, err := bound.list(ctx, names...)
		if err != nil {
			return fromKafka(err, "listing offsets")
		}
		for _, t := range k.topics {
			for _, p := range t.partitions {
				o, found := listed.Lookup(t.name, p.index)
				if !found {
					o.Err = kerr.UnknownTopicOrPartition
				}
				if o.Err != nil {
					return ofTopic(t.name, fromKafka(o.Err, "listing the offsets of %v", p))
				}
				bound.set(p, o.Offset)
			}
		}
	}
	return nil
}

func (k *Kafka) readMetadata(ctx context.Context) error {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = k.Back || k.DryRun
	res, err := req.RequestWith(ctx, k.client)
	if err != nil {
		return fromKafka(err, "listing the topics")
	}
	present := map[string]*kafkaTopic{}
	if res.ClusterID != nil {
		k.cluster = *res.ClusterID
	}
	k.atSource, k.inventory.excludedTopics = map[string]bool{}, nil
	for _, in := range res.Topics {
		if in.Topic != nil {
			k.atSource[*in.Topic] = true
			if !in.IsInternal && !k.Topics.Matches(*in.Topic) {
				k.inventory.excludedTopics = append(k.inventory.excludedTopics, *in.Topic)
			}
		}
	}
	for _, in := range res.Topics {
		if in.Topic == nil || in.IsInternal || !k.Topics.Matches(*in.Topic) || k.isAside(*in.Topic) {
			continue
		}
		name, err := topic.FromKafkaName(*in.Topic)
		if err != nil {
			k.Leave(topicObject(*in.Topic), err)
			continue
		}
		if err := kerr.ErrorForCode(in.ErrorCode); err != nil {
			return ofTopic(*in.Topic, fromKafka(err, "describing topic '%s'", *in.Topic))
		}
		t := k.topics[*in.Topic]
		if t == nil || t.id != in.TopicID { // a recreated topic shares only its name with the original
			t = &kafkaTopic{name: *in.Topic, id: in.TopicID}
		}
		t.operations = in.AuthorizedOperations
		if t.forbids(kmsg.ACLOperationRead) && !k.states[t.name].Finished { // a fetch would fail the round
			k.Leave(topicObject(t.name), errors.New("the importer may not read it; "+grantOnTopic))
			delete(k.topics, t.name)
			continue
		}
		present[t.name] = t
		// The ids are written as Kafka's tools print them.
		source := k.sourcePrefix() + base64.RawURLEncoding.EncodeToString(t.id[:])
		t.requested = importapi.Topic{Name: name, Source: source, Partitions: len(in.Partitions)}
		for i := len(t.partitions); i < len(in.Partitions); i++ {
			t.partitions = append(t.partitions, &kafkaPartition{topic: t, index: int32(i)})
		}
		for _, p := range in.Partitions {
			if factor := &t.requested.ReplicationFactor; *factor == 0 || len(p.Replicas) < *factor {
				*factor = max(len(p.Replicas), 1) // a partition has more replicas while it is reassigned
			}
			if p.Partition >= 0 && int(p.Partition) < len(t.partitions) {
				t.partitions[p.Partition].setLeader(p.Leader, p.LeaderEpoch)
			}
		}
	}
	for name := range k.topics {
		if present[name] == nil {
			k.WarnOnce("%s %v", topicObject(name), errGone)
		}
	}
	k.topics = present
	return nil
}

func (k *Kafka) sourcePrefix() string { return importapi.KafkaSource + k.cluster + ", topic id " }

var errGone = errors.New("is gone at the source; `polylog import end` opens the partial copy")

// nameGone reports the selected topics that an earlier run began to import, and that the source no
// longer lists. -finish lists them as skipped, because they keep rejecting their writers.
func (k *Kafka) nameGone(ctx context.Context) error {
	var states []importapi.State
	err := k.Persist(ctx, func() (err error) {
		states, err = k.States(ctx, k.Vhost)
		return err
	})
	for _, s := range states {
		switch name := topic.KafkaName(s.Name); {
		case s.Finished, !strings.HasPrefix(s.Source, k.sourcePrefix()):
		case !k.Topics.Matches(name), k.topics[name] != nil, k.isAside(name):
		case k.Finish:
			k.Leave(topicObject(name), fmt.Errorf("it %w", errGone))
		default:
			k.WarnOnce("%s %v", topicObject(name), errGone)
		}
	}
	return err
}
