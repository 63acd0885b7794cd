package topic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// Producers and plain fetches store no key that says who depends on a topic. Their first use
// therefore marks the topic as permanent (permanent.go). Most uses are on paths that must not
// block, so they are only noted in memory. The mark is stored within a second.

// Reliance says what a client depends on without being able to declare it.
type Reliance uint8

const (
	// OnTopic means that an AMQP or Kafka client uses a topic. If MQTT created the topic, that client
	// could only replace it with one that is closed to devices.
	OnTopic Reliance = iota
	// OnExchanges means that a reader cannot declare exchanges, and so also depends on those connected
	// to its queue.
	OnExchanges
	// OnRecords means that a Kafka producer or group expects the records to survive a restart, because
	// it cannot see that a queue is transient. It includes OnTopic.
	OnRecords
)

// lacksMarkFor reports whether the broker could automatically remove something that a client relies
// on. A transient queue guarantees nothing to clients that read it without consuming.
func (t *Topic) lacksMarkFor(r Reliance) bool {
	if t.Implicit == ImplicitMQTT {
		return !t.isPermanent()
	}
	if r == OnRecords {
		return t.IsDeclared() && !t.Hidden && !t.OutlivesRestart()
	}
	return r == OnExchanges && t.OutlivesRestart() && !t.KeepsExchanges()
}

// reliances are the topics that wait for their mark.
type reliances struct {
	mu    sync.Mutex
	noted map[ID]*Topic

	fetched  sync.Map // the topics whose key NoteFetch could not store, by ID
	searched sync.Map // the namespaces whose key NoteTopicSearch could not store
}

// NoteReliance makes the next StoreReliances mark the topic, if that changes anything. It does not
// wait, and usually only compares a few fields.
func (c *Catalog) NoteReliance(t *Topic, r Reliance) {
	if !t.lacksMarkFor(r) {
		return
	}
	all := &c.reliances
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.noted == nil {
		all.noted = map[ID]*Topic{}
	}
	all.noted[t.ID] = t
}

// Rely is NoteReliance for a caller that can wait. The mark is then ordered before the caller's
// next transaction. If that fails, the next StoreReliances tries again.
func (c *Catalog) Rely(ctx context.Context, t *Topic, r Reliance) {
	if t.lacksMarkFor(r) && c.storeMarks(ctx, []*Topic{t}) != nil {
		c.NoteReliance(t, r)
	}
}

// marksAtOnce keeps a transaction small enough to be accepted on a full disk.
const marksAtOnce = 64

// StoreReliances marks the topics that were noted on this node. It does not wait for the disk. A
// topic that cannot be marked stays noted.
func (c *Catalog) StoreReliances(ctx context.Context) error {
	all := &c.reliances
	all.mu.Lock()
	noted := slices.Collect(maps.Values(all.noted))
	all.mu.Unlock()
	for some := range slices.Chunk(noted, marksAtOnce) {
		if err := c.storeMarks(ctx, some); err != nil {
			return fmt.Errorf("marking the topics that clients rely on: %w", err)
		}
		all.mu.Lock()
		for _, t := range some {
			delete(all.noted, t.ID)
		}
		all.mu.Unlock()
	}
	return errors.Join(c.storeNotedFetches(ctx), c.storeNotedSearches(ctx))
}

// storeMarks marks topics as permanent, and skips deleted topics.
func (c *Catalog) storeMarks(ctx context.Context, topics []*Topic) error {
	return update.Run(ctx, c.store, update.CallerCaughtUp, func() error {
		txn := logstore.Txn{Wait: logstore.Relaxed, FreesSpace: true}
		var unmarked []*Topic
		for _, t := range topics {
			if t, err := c.Current(t); err == nil && !t.isPermanent() {
				unmarked = append(unmarked, t)
				txn.If, txn.Do = append(txn.If, t.Unchanged()), append(txn.Do, t.putPermanent())
			}
		}
		if len(unmarked) == 0 {
			return nil
		}
		_, err := c.store.Commit(ctx, txn)
		if !errors.Is(err, logstore.ErrConflict) {
			for _, t := range unmarked {
				c.changed(t)
			}
		}
		return err
	})
}
