package topic

import (
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// The kinds of readers that can miss records. A name begins with the reader's protocol.
const (
	MissKafka  = "kafka"             // a consumer while it fetches, with or without a group
	MissGroup  = "kafka_group"       // a consumer group that resumes at its committed offset
	MissShare  = "kafka_share_group" // a share group that has a position of its own
	MissMQTT   = "mqtt"              // a session or a shared subscription
	MissStream = "amqp_stream"       // a consumer of a stream
)

// MissCount counts the offsets of a topic that one kind of reader has skipped on this node, because
// their records were deleted before they were read.
type MissCount struct {
	Namespace, Topic, Protocol string
	Records                    int64
	Reader                     string // the kind of reader
}

// misses are the counts of the topics that have any.
type misses struct {
	mu      sync.Mutex
	tallies map[missKey]*missTally
}

type missKey struct {
	topic  ID
	reader string
}

type missTally struct {
	MissCount
	logged [len(ackPolicyNames)]bool
}

// NoteMiss counts records that were removed before a reader reached them. The first miss of a kind
// of reader under each ack policy is logged, with the setting that prevents it. The broker's own
// topics do not count: pattern subscribers read them by accident, and they have no such setting.
func (c *Catalog) NoteMiss(t *Topic, kind string, records int64, reader func() string) {
	if records <= 0 || t.IsReadOnly() {
		return
	}
	c.NoteIncident(t.missIncident(), t.Namespace, t.Name, records, reader)
	m, key := &c.misses, missKey{t.ID, kind}
	m.mu.Lock()
	tally := m.tallies[key]
	if tally == nil {
		ForgetDeleted(m.tallies, c.hasTopicOf, func(deleted missKey) { delete(m.tallies, deleted) })
		protocol, _, _ := strings.Cut(kind, "_")
		tally = &missTally{MissCount: MissCount{Namespace: t.Namespace, Topic: t.Name, Protocol: protocol, Reader: kind}}
		m.tallies[key] = tally
	}
	tally.Records += records
	logged := tally.logged[t.AckPolicy]
	tally.logged[t.AckPolicy] = true
	m.mu.Unlock()
	if logged {
		return
	}
	cause := "ack.policy=delete removed them when they were acknowledged; ack.policy=until-read keeps them for readers"
	if c.IsAutomatic(t) {
		cause = "they were acknowledged before the queue had a reader, or removed after group.replay_window or by retention; " +
			"ack.policy=retain keeps them for readers that start late or go back"
	} else if t.AckPolicy == Retain && !t.MayHaveHoles() {
		cause = "retention.ms, retention.bytes or a client's deletion removed them"
	} else if t.AckPolicy == Retain {
		cause = "they were removed before ack.policy became retain, or by retention.ms or retention.bytes"
	} else if t.AckPolicy == UntilRead {
		cause = "ack.policy=until-read removed them after group.replay_window, or retention.ms or retention.bytes did; " +
			"ack.policy=retain keeps them for readers that start late or go back"
	}
	c.log.Warnf("%s has missed %d messages of '%s' in vhost '%s': %s. Further misses are only counted",
		reader(), records, t.Name, t.Namespace, cause)
}

// NoteSearch reports a search for a time before the replay window that has ended at an offset right
// after deleted messages. They may have matched too: their timestamps are gone, but are older than
// the window. The time is in Unix milliseconds, and 0 stands for the earliest record that is left.
func (c *Catalog) NoteSearch(t *Topic, sh logstore.Shard, millis, offset int64, reader func() string) {
	if t.AckPolicy != UntilRead || millis <= 0 || millis >= c.now().Add(-c.replayWindow).UnixMilli() {
		return
	}
	if !partition.FollowsRemoved(c.store, sh, offset) {
		return
	}
	c.NoteIncident(IncidentReadTooLate, t.Namespace, t.Name, 1, func() string {
		return reader() + ", which searched for a time before the replay window (the deleted records may all be older)"
	})
}

func (c *Catalog) hasTopicOf(key missKey) bool {
	_, exists := c.store.Get(idPrefix + string(key.topic[:]))
	return exists
}

// Misses returns the counts of all existing topics in which readers have missed records.
func (c *Catalog) Misses() (all []MissCount) {
	c.misses.mu.Lock()
	defer c.misses.mu.Unlock()
	for key, tally := range c.misses.tallies {
		if c.hasTopicOf(key) {
			all = append(all, tally.MissCount)
		}
	}
	return all
}

// MissesOf returns the counts of one topic, in a fixed order of the kinds of readers.
func (c *Catalog) MissesOf(t *Topic) (all []MissCount) {
	c.misses.mu.Lock()
	defer c.misses.mu.Unlock()
	for _, kind := range []string{MissKafka, MissGroup, MissShare, MissMQTT, MissStream} {
		if tally := c.misses.tallies[missKey{t.ID, kind}]; tally != nil {
			all = append(all, tally.MissCount)
		}
	}
	return all
}
