package topic

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// A Kafka consumer without a group stores its position elsewhere. A queue that adopts an implicit
// topic must know of such readers, because it may give records new offsets. So the first fetch that
// gets records writes a key, which is removed when the topic is adopted or deleted. A paired topic
// gets the key too, because only a reader makes it count as a route.

const fetchedPrefix = "fetched/"

// fetchedWait limits how long a node without a quorum delays a fetch, which happens once per topic.
const fetchedWait = time.Second

func (t *Topic) fetchedKey() string { return fetchedPrefix + string(t.ID[:]) }

// NoteFetch is called before a Kafka consumer gets records of a topic. If the key cannot be stored
// now, StoreReliances tries again.
func (c *Catalog) NoteFetch(ctx context.Context, t *Topic) {
	if !c.notesFetches(t) {
		return
	}
	if _, fetched := c.WasFetched(t); fetched && (!c.isPairedTopic(t) || c.sinceFetch(t) < fetchRenewal) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchedWait)
	defer cancel()
	if c.storeFetched(ctx, t) != nil {
		c.reliances.fetched.Store(t.ID, t)
	}
}

func (c *Catalog) notesFetches(t *Topic) bool {
	return t.Implicit != Explicit || c.isPairedTopic(t)
}

func (c *Catalog) isPairedTopic(t *Topic) bool {
	return !t.IsDeclared() && c.isPaired != nil && c.isPaired(t) && c.store.AllHaveRevision(revision.DeletedQueues)
}

// A consumer without a group counts as a reader for fetchLease. Its key is written again after
// fetchRenewal.
const fetchLease, fetchRenewal = 24 * time.Hour, time.Hour

// sinceFetch returns the age of the topic's key. A key of an earlier release has no time.
func (c *Catalog) sinceFetch(t *Topic) time.Duration {
	raw, _ := c.store.Get(t.fetchedKey())
	at, _ := binary.Uvarint(raw)
	return c.now().Sub(time.UnixMilli(int64(at)))
}

// WasFetchedLately reports whether a Kafka consumer has fetched records of an implicit or paired
// topic within the last day.
func (c *Catalog) WasFetchedLately(t *Topic) bool { return c.sinceFetch(t) < fetchLease }

// WasFetched reports whether a Kafka consumer has fetched records of such a topic. If not, the
// returned condition holds until one does.
func (c *Catalog) WasFetched(t *Topic) (never logstore.Condition, fetched bool) {
	key := t.fetchedKey()
	if _, fetched = c.store.Get(key); !fetched {
		_, fetched = c.reliances.fetched.Load(t.ID)
	}
	return logstore.KeyAbsent(key), fetched
}

func (c *Catalog) storeFetched(ctx context.Context, t *Topic) error {
	return update.Run(ctx, c.store, update.CallerCaughtUp, func() error {
		t, err := c.Current(t)
		if err != nil || !c.notesFetches(t) {
			return nil // the topic is deleted or adopted
		}
		_, err = c.store.Commit(ctx, logstore.Txn{
			If: []logstore.Condition{t.Unchanged()}, Do: []logstore.Op{logstore.Put(t.fetchedKey(), binary.AppendUvarint(nil, uint64(c.now().UnixMilli())))},
			Wait: logstore.Relaxed, FreesSpace: true,
		})
		return err
	})
}

func (c *Catalog) storeNotedFetches(ctx context.Context) error {
	for id, t := range c.reliances.fetched.Range {
		if err := c.storeFetched(ctx, t.(*Topic)); err != nil {
			return err
		}
		c.reliances.fetched.Delete(id)
	}
	return nil
}

// forgetFetch adds the removal of the key to the transaction that adopts or deletes a topic.
func (c *Catalog) forgetFetch(ops []logstore.Op, t *Topic) []logstore.Op {
	if _, has := c.store.Get(t.fetchedKey()); !has && t.Implicit == Explicit {
		return ops
	}
	return append(ops, logstore.Remove(t.fetchedKey()))
}
