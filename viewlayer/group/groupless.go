package group

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A consumer that assigns partitions to itself is not a member of a group. A queue does not keep
// its settled records for such a consumer, so the broker warns its operator. A fetch names no
// group, so only the client ID distinguishes members from other consumers.

const (
	// grouplessLife is how long a consumer is remembered, so that a job is found between its runs.
	grouplessLife = 15 * time.Minute
	// These bound the consumers that are remembered for a topic, and the bytes of each name.
	grouplessOfATopic = 8
	grouplessNameMax  = 128
)

// groupless are the consumers without a group that have fetched from this node.
type groupless struct {
	mu      sync.Mutex
	byTopic map[topic.ID][]grouplessConsumer // the most recently noted consumer is last
}

type grouplessConsumer struct {
	name        string
	since, last time.Time
}

// WithoutMember returns those of the topics to which no member with this client id subscribes,
// whichever node coordinates its group. It reads the stored members of the namespace.
func (c *Coordinator) WithoutMember(namespace, clientID string, topics []*topic.Topic) []*topic.Topic {
	left := make(map[string]*topic.Topic, len(topics))
	for _, t := range topics {
		left[topic.KafkaName(t.Name)] = t
	}
	id := []byte(clientID)
	c.opts.Store.Scan(memberPrefix+keyText(namespace), func(key string, value []byte) bool {
		if !bytes.Contains(value, id) {
			return true // this avoids decoding most members
		}
		if m, err := decodeMember(key, value); err == nil && m.clientID == clientID {
			m.eachTopic(func(name string) { delete(left, name) })
		}
		return len(left) > 0
	})
	return slices.Collect(maps.Values(left))
}

// NoteGroupless remembers that a consumer without a group has read a topic for this long.
func (c *Coordinator) NoteGroupless(t *topic.Topic, name string, reading time.Duration) {
	now, all := c.opts.Now(), &c.groupless
	name = strings.Clone(strings.ToValidUTF8(name[:min(len(name), grouplessNameMax)], ""))
	noted := grouplessConsumer{name: name, since: now.Add(-reading), last: now}
	all.mu.Lock()
	defer all.mu.Unlock()
	known, exists := all.byTopic[t.ID]
	if !exists && len(all.byTopic) >= topic.IncidentsMax {
		return
	}
	if i := slices.IndexFunc(known, func(g grouplessConsumer) bool { return g.name == name }); i >= 0 {
		noted.since = known[i].since
		known = slices.Delete(known, i, i+1)
	} else if len(known) == grouplessOfATopic {
		known = slices.Delete(known, 0, 1)
	}
	if all.byTopic == nil {
		all.byTopic = map[topic.ID][]grouplessConsumer{}
	}
	all.byTopic[t.ID] = append(known, noted)
}

// GrouplessTopics returns the topics for which Groupless may name a consumer, in no order. It
// forgets the others, so the caller must call it periodically.
func (c *Coordinator) GrouplessTopics() (topics []*topic.Topic) {
	now, all := c.opts.Now(), &c.groupless
	all.mu.Lock()
	defer all.mu.Unlock()
	for id, known := range all.byTopic {
		t, err := c.opts.Topics.FindID(id)
		if err != nil || t.AckPolicy == topic.Retain || now.Sub(known[len(known)-1].last) >= grouplessLife {
			delete(all.byTopic, id)
		} else {
			topics = append(topics, t)
		}
	}
	return topics
}

// Groupless returns the sorted names of this node's recent consumers without a group for which the
// topic does not keep its settled records.
func (c *Coordinator) Groupless(t *topic.Topic) (names []string) {
	c.groupless.mu.Lock()
	known := slices.Clone(c.groupless.byTopic[t.ID])
	c.groupless.mu.Unlock()
	if len(known) == 0 || t.AckPolicy == topic.Retain {
		return nil
	}
	// A consumer that commits without being a member, as Flink does, is a reader under until-read.
	var committed int64
	if t.AckPolicy == topic.UntilRead {
		committed = c.lastCommitWithoutConsumers(t)
	}
	now := c.opts.Now()
	for _, g := range known {
		if now.Sub(g.last) < grouplessLife && committed < g.since.UnixMilli() {
			names = append(names, g.name)
		}
	}
	slices.Sort(names)
	return names
}

// lastCommitWithoutConsumers returns the time of the last commit in a topic, in Unix milliseconds,
// by a group in which no member subscribes to topics. It skips unreadable values.
func (c *Coordinator) lastCommitWithoutConsumers(t *topic.Topic) (last int64) {
	x := &c.committed
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.update(c.opts.Store) != nil {
		return 0
	}
	for part := range t.Shards {
		p := TopicPartition{t.ID, int32(part)}
		for n := range x.offsets[p] {
			raw, _ := c.opts.Store.Get(n.headKey())
			if h, err := decodeHead(n.headKey(), raw); err != nil || h.members > 0 && h.protocolType == consumerType {
				continue
			}
			raw, _ = c.opts.Store.Get(n.bookmarkKey(p))
			if b, err := decodeBookmark(n.bookmarkKey(p), p, raw); err == nil {
				last = max(last, b.Committed)
			}
		}
	}
	return last
}
