package topic

import "sync/atomic"

// versions links all versions of one topic to the newest that the catalog has read.
type versions struct {
	catalog  *Catalog
	latest   atomic.Pointer[Topic]
	counters atomic.Pointer[counters]     // see counts.go
	ends     atomic.Pointer[endTally]     // see ends.go
	returns  atomic.Pointer[returnTally]  // see requeues.go
	written  atomic.Pointer[writtenTally] // see written.go

	kafkaRead atomic.Int64 // Unix seconds; see kafka_readers.go
	foundRead atomic.Int64 // Unix ms; see IsReadLately
}

// Latest returns the newest version of the topic that this node has read, at the cost of one atomic
// load. It has this node's changes at once, and those of other nodes once FollowCreations has
// reported them.
func (t *Topic) Latest() *Topic {
	if t.versions == nil {
		return t
	}
	return t.versions.latest.Load()
}

// remember makes t the latest version, and reports false if the store has a newer one already.
func (c *Catalog) remember(p place, t *Topic) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if raw, _ := c.store.Get(t.key); !same(raw, t.raw) {
		return false
	}
	if old := c.known[p]; old != nil && old.ID == t.ID {
		t.versions = old.versions
	} else {
		t.versions = &versions{catalog: c}
	}
	t.versions.latest.Store(t)
	c.known[p] = t
	return true
}

// forget drops a deleted topic from memory. A topic that has taken its name meanwhile stays.
func (c *Catalog) forget(p place) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.known[p]; t != nil {
		if _, exists := c.store.Get(idPrefix + string(t.ID[:])); !exists {
			delete(c.known, p)
		}
	}
}
