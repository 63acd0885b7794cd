package kafka

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/transaction"
)

// A consumer gets no error when it skips records that a queue has deleted, so the broker counts
// them. That happens in two places: in a fetch, and when the consumer requests its group's offset.

// watermarks holds the offset up to which each reader's misses are counted, so that a repeated
// request does not count them again. The zero value is empty.
type watermarks[K comparable] struct {
	mu   sync.Mutex
	ends map[K]int64
}

func (w *watermarks[K]) get(key K) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ends[key]
}

// raise sets a watermark, unless it is higher already, and returns its earlier value.
func (w *watermarks[K]) raise(key K, end int64) (before int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before = w.ends[key]
	if w.ends == nil || len(w.ends) >= mostPassed {
		w.ends = map[K]int64{}
	}
	w.ends[key] = max(before, end)
	return before
}

// miss describes the deleted records that the response for one partition skips.
type miss struct{ records, from, end int64 }

// findMiss records the deleted records below end, given the response's batches. Without batches, it
// checks the log.
func (r *fetchReader) findMiss(t *fetchTarget, end int64, batches []record.Batch, res *fetchResult) {
	if !res.topic.MayHaveHoles() || res.topic.Compacts() {
		return
	}
	store, from := r.conn.server.opts.Store, max(t.offset, r.conn.missed.get(res.shard))
	if res.topic.MovedTo != "" { // a moved queue's holes were settled before the move, and only retention deletes more
		res.miss = miss{transaction.Removed(store, res.shard, from, min(end, res.first)), t.offset, end}
		return
	}
	res.miss = miss{from: t.offset, end: end}
	for _, b := range batches { // the batches' records may have been deleted since they were read
		base, next := b.BaseOffset(), b.LastOffset()+1
		res.miss.records += transaction.Removed(store, res.shard, from, base)
		if holes := next - base - int64(b.Count()); base >= from {
			res.miss.records += holes
		} else if holes > 0 { // the holes may be before from
			res.miss.records += transaction.Removed(store, res.shard, from, next)
		}
		from = max(from, next)
	}
	res.miss.records += transaction.Removed(store, res.shard, from, end)
}

func (c *connection) asConsumer() string {
	return "the Kafka consumer at " + strings.TrimPrefix(c.host(), "/")
}

// noteMisses counts the misses of a response that is being sent.
func (c *call) noteMisses(results []fetchResult) {
	for i := range results {
		if res := &results[i]; res.miss.records > 0 {
			c.conn.missed.raise(res.shard, res.miss.end)
			by := group.Connection{ClientID: c.clientID, Host: c.conn.host(), Serial: c.conn.serial}
			skipped := logstore.Range{From: res.miss.from, To: res.miss.end}
			name := c.server.opts.Groups.NoteFetchMiss(by, res.topic, slices.Index(res.topic.Shards, res.shard), skipped, res.miss.records)
			c.server.opts.Topics.NoteMiss(res.topic, topic.MissKafka, res.miss.records, func() string {
				if name == "" {
					return c.conn.asConsumer()
				}
				return fmt.Sprintf("%s (group %.128q)", c.conn.asConsumer(), name)
			})
		}
	}
}

// noteOvertaken notes an incident if a fetch begins below the start of its partition. The consumer
// gets an error, but by default its library resets the offset without telling the application.
func (r *fetchReader) noteOvertaken(offset int64, res *fetchResult) {
	if offset < 0 || offset >= res.start || res.topic.IsReadOnly() {
		return
	}
	from := max(offset, r.conn.missed.raise(res.shard, res.start))
	removed := transaction.Removed(r.conn.server.opts.Store, res.shard, from, res.start)
	r.conn.server.opts.Topics.NoteIncident(topic.IncidentOvertaken, res.topic.Namespace, res.topic.Name, removed, r.conn.asConsumer)
}

// groupShard is a partition as one group reads it.
type groupShard struct {
	group string
	shard logstore.Shard
}

// noteSkip counts the deleted records between a group's stored offset and the offset that is
// returned. It ignores a tool that monitors a running group, because the members may have read
// those records.
func (c *call) noteSkip(name string, t *topic.Topic, stored, reported group.Bookmark) {
	if reported.Offset <= stored.Offset || t.Compacts() {
		return
	}
	d, err := c.server.opts.Groups.Describe(c.conn.namespace, name)
	isAsker := func(m group.Member) bool { return m.ClientID == c.clientID && m.Host == c.conn.host() }
	if err != nil || len(d.Members) > 0 && !slices.ContainsFunc(d.Members, isAsker) {
		return
	}
	sh := t.Shards[reported.Partition]
	from := max(stored.Offset, c.server.skipped.raise(groupShard{name, sh}, reported.Offset))
	removed := transaction.Removed(c.server.opts.Store, sh, from, reported.Offset)
	c.server.opts.Groups.NoteMiss(name, t, int(reported.Partition), reported.Offset, removed)
	c.server.opts.Topics.NoteMiss(t, topic.MissGroup, removed, func() string { return fmt.Sprintf("Kafka group %.128q", name) })
}
