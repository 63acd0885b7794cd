package topic

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
)

// Priorities describe a topic that keeps each message priority in a partition of its own.
type Priorities struct {
	Max     uint8 // a higher priority counts as this one
	Default uint8 // the priority of a message that has none
	// Of holds the priority of each partition. If it is empty, the first message gives the only
	// partition its priority. A priority that is not listed gets a partition when it first appears.
	Of []uint8

	catalog *Catalog
	// latest is the newest known version of the topic. Bindings and queues keep an old version.
	latest atomic.Pointer[Topic]
}

// Level returns a message's effective priority. A negative priority means none.
func (p *Priorities) Level(priority int) uint8 {
	if priority < 0 {
		return p.Default
	}
	return uint8(min(priority, int(p.Max)))
}

// configIgnorePriorities is the setting behind the policy key ignore-priorities.
const configIgnorePriorities = "priority.ignore"

func (t *Topic) ignoresPriorities() bool { return t.Config[configIgnorePriorities] == "true" }

// PrioritiesInUse returns nil if the topic has no priorities or ignores them.
func (t *Topic) PrioritiesInUse() *Priorities {
	if t.ignoresPriorities() {
		return nil
	}
	return t.Priorities
}

func (t *Topic) levelOf(priority int) uint8 {
	if priority >= 0 && t.Latest().ignoresPriorities() {
		return t.Priorities.Default
	}
	return t.Priorities.Level(priority)
}

// areSeveral reports whether the partitions differ in their priority. p may be nil.
func (p *Priorities) areSeveral() bool {
	return p != nil && slices.ContainsFunc(p.Of, func(level uint8) bool { return level != p.Of[0] })
}

// nearest returns the partition whose priority differs least from level.
func (p *Priorities) nearest(level uint8) (part int) {
	distance := func(i int) uint8 { return max(p.Of[i], level) - min(p.Of[i], level) }
	for i := range p.Of {
		if distance(i) < distance(part) {
			part = i
		}
	}
	return part
}

// PartitionsAtMost returns how many partitions the topic can have without a call of Catalog.Grow.
func (t *Topic) PartitionsAtMost() int {
	if t.Priorities == nil {
		return len(t.Shards)
	}
	return t.Priorities.partitionsAtMost()
}

// partitionsAtMost returns one partition per priority. An adopted topic may have several for the
// default priority.
func (p *Priorities) partitionsAtMost() int {
	return int(p.Max) + max(bytes.Count(p.Of, []byte{p.Default}), 1)
}

// Grown returns the topic with the partitions that were added since it was looked up. For a deleted
// topic it returns the last known version.
func (t *Topic) Grown() *Topic {
	if t.Priorities == nil && t.versions != nil {
		_, _ = t.versions.catalog.Current(t.Latest()) // called only to update the latest version
		return t.Latest()
	}
	if len(t.Shards) == t.PartitionsAtMost() {
		return t
	}
	p := t.Priorities
	now, err := p.catalog.Current(t)
	if err != nil {
		return p.latest.Load()
	}
	if now.Priorities != nil { // Grow removes the priorities, and so does an older node that alters a setting
		p.latest.Store(now)
	}
	return now
}

// PriorityShard returns the shard for a message to a topic with Priorities; a negative priority
// stands for none. The first call for a priority without a partition commits a transaction that
// adds one. If that fails, the message goes to the nearest
// priority's partition. Any error is left to the append that follows.
func (t *Topic) PriorityShard(priority int) logstore.Shard {
	level := t.levelOf(priority)
	now := t.Priorities.latest.Load()
	if part := slices.Index(now.Priorities.Of, level); part >= 0 {
		return now.Shards[part]
	}
	_ = t.Priorities.catalog.addPriority(t, level) // nearest handles every outcome
	if now = t.Grown(); now.Priorities == nil {
		now = t.Priorities.latest.Load() // the caller's next lookup of the topic finds no priorities
	}
	return now.Shards[now.Priorities.nearest(level)]
}

// AddPriority gives a priority a partition, unless it has one. Unlike PriorityShard it returns the
// log's error, for a caller that can try again.
func (c *Catalog) AddPriority(t *Topic, priority int) error {
	if level := t.levelOf(priority); !slices.Contains(t.Priorities.Of, level) {
		return c.addPriority(t, level)
	}
	return nil
}

// addPriority gives a priority a partition, unless it has one.
func (c *Catalog) addPriority(t *Topic, level uint8) error {
	ctx := context.Background()
	return update.Run(ctx, c.store, update.CallerCaughtUp, func() (err error) {
		if t, err = c.Current(t); err != nil || t.Priorities == nil || slices.Contains(t.Priorities.Of, level) {
			return err
		}
		if t.MovedTo != "" && len(t.Priorities.Of) > 0 { // its group ignores priorities
			return nil
		}
		txn, err := c.addition(t, level)
		if err != nil {
			return err
		}
		if _, err = c.store.Commit(ctx, txn); !errors.Is(err, logstore.ErrConflict) {
			c.changed(t)
		}
		return err
	})
}

// addition returns the transaction that gives a priority the next partition. It need not be
// durable, because the messages follow it in the log.
func (c *Catalog) addition(t *Topic, level uint8) (logstore.Txn, error) {
	p, grown := t.Priorities, *t
	grown.Priorities = &Priorities{Max: p.Max, Default: p.Default, Of: append(slices.Clip(p.Of), level)}
	txn := logstore.Txn{If: []logstore.Condition{t.Unchanged()}, Wait: logstore.Relaxed, FreesSpace: true}
	partitions := len(p.Of) + 1
	err := c.addPartitions(&txn, t, partitions)
	txn.Do = append(txn.Do, logstore.Put(t.key, grown.encode(partitions)))
	return txn, err
}

// appendTo appends the end of a topic's value, which the first release does not read.
func (p *Priorities) appendTo(b []byte) []byte {
	if p == nil {
		return b
	}
	return appendText(b, string(append([]byte{p.Max, p.Default}, p.Of...)))
}

// priorities reads what appendTo wrote.
func (r *valueReader) priorities(partitions uint64) *Priorities {
	if len(r.b) == 0 {
		return nil
	}
	b := []byte(r.text())
	if len(b) < 2 || uint64(max(len(b)-2, 1)) != partitions ||
		partitions > uint64((&Priorities{Max: b[0], Default: b[1], Of: b[2:]}).partitionsAtMost()) {
		r.err = errors.New("the topic's priorities do not match its partitions")
		return nil
	}
	return &Priorities{Max: b[0], Default: b[1], Of: b[2:]}
}
