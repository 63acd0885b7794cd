package group

import (
	"maps"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A group that skips deleted records commits beyond them, and then looks up to date. Each node
// therefore counts in memory what the groups have missed in its responses.

// missesMax bounds the counts, and the connections whose group is remembered.
const missesMax = 10_000

// Miss counts the deleted records that a group has skipped in a partition, below the offset End.
type Miss struct {
	Namespace, Group string
	TopicPartition
	Records, End int64
}

type missKey struct {
	group string
	TopicPartition
}

type fetcher struct {
	connection uint64
	TopicPartition
}

type misses struct {
	mu      sync.Mutex
	counts  map[missKey]Miss
	groupOf map[fetcher]string // "" for a consumer without a group
}

// putBounded adds an entry. A full map forgets a random one.
func putBounded[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	for other := range m {
		if len(m) <= missesMax {
			break
		} else if other != key {
			delete(m, other)
		}
	}
	return m
}

// NoteMiss counts deleted records that a group has skipped below an offset.
func (c *Coordinator) NoteMiss(group string, t *topic.Topic, partition int, end, records int64) {
	if records <= 0 || t.IsReadOnly() {
		return
	}
	all, key := &c.misses, missKey{group, TopicPartition{t.ID, int32(partition)}}
	all.mu.Lock()
	defer all.mu.Unlock()
	m := all.counts[key]
	all.counts = putBounded(all.counts, key, Miss{t.Namespace, group, key.TopicPartition, m.Records + records, max(m.End, end)})
}

// NoteFetchMiss is NoteMiss for a fetch, which names no group. It returns the group, or "" if no
// member has the connection's client id and host.
func (c *Coordinator) NoteFetchMiss(by Connection, t *topic.Topic, partition int, skipped logstore.Range, records int64) string {
	all, key := &c.misses, fetcher{by.Serial, TopicPartition{t.ID, int32(partition)}}
	all.mu.Lock()
	group, isKnown := all.groupOf[key]
	all.mu.Unlock()
	if !isKnown {
		group = c.groupOfFetch(by, t, key.TopicPartition, skipped.From)
		all.mu.Lock()
		all.groupOf = putBounded(all.groupOf, key, group)
		all.mu.Unlock()
	}
	if group != "" {
		c.NoteMiss(group, t, partition, skipped.To, records)
	}
	return group
}

// groupOfFetch finds the group of a consumer that fetches from an offset. Most libraries give all
// their consumers one client id, so it takes the group that has come closest to the offset, and
// has neither committed nor missed anything beyond it.
func (c *Coordinator) groupOfFetch(by Connection, t *topic.Topic, p TopicPartition, from int64) (group string) {
	groups, _ := c.Summaries(t.Namespace) // requests for the groups report the error
	name, closest := topic.KafkaName(t.Name), int64(-2)
	isFetcher := func(m MemberSummary) bool {
		return m.ClientID == by.ClientID && m.Host == by.Host && slices.Contains(m.Topics, name)
	}
	c.misses.mu.Lock()
	defer c.misses.mu.Unlock()
	for _, g := range groups {
		if g.Type == Share || !slices.ContainsFunc(g.Members, isFetcher) {
			continue
		}
		at := c.misses.counts[missKey{g.Name, p}].End - 1
		if i := slices.IndexFunc(g.Offsets, func(b Bookmark) bool { return b.TopicPartition == p }); i >= 0 {
			at = max(at, g.Offsets[i].Offset)
		}
		if closest < at && at <= from {
			group, closest = g.Name, at
		}
	}
	return group
}

// Misses returns this node's counts, and forgets those of deleted groups and topics.
func (c *Coordinator) Misses() (all []Miss) {
	c.misses.mu.Lock()
	defer c.misses.mu.Unlock()
	for key, m := range c.misses.counts {
		if _, exists := c.opts.Store.Get(groupName{m.Namespace, m.Group}.headKey()); exists && c.opts.TopicExists(m.Topic) {
			all = append(all, m)
		} else {
			delete(c.misses.counts, key)
		}
	}
	return all
}

// ForgetMisses clears this node's counts of a group, for one topic or, with the zero ID, for all.
func (c *Coordinator) ForgetMisses(namespace, group string, id topic.ID) {
	c.misses.mu.Lock()
	defer c.misses.mu.Unlock()
	maps.DeleteFunc(c.misses.counts, func(_ missKey, m Miss) bool {
		return m.Namespace == namespace && m.Group == group && (id == topic.ID{} || m.Topic == id)
	})
}
