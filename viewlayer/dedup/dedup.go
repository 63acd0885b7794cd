// Package dedup tracks message IDs for queues with x-message-deduplication.
//
// An ID is reserved for its deduplication window after the publish, and for as long as the
// message is in the queue. The ID and the message are stored in one transaction, conditional on the
// ID being free, so concurrent publishers and crashes cannot create duplicates.
//
// Keys (numbers are big-endian uint64):
//
//	dedup/id/<topic id><digest>  the end of the window, then the message's shard (0: unknown) and offset
//	dedup/read/<shard>           the offset below which messages have been located
//
// Start with Check. locate.go finds message offsets, sweep.go deletes expired IDs, and evict.go
// limits the number of IDs.
package dedup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	idPrefix   = "dedup/id/"
	readPrefix = "dedup/read/"
	// digestLength makes an accidental collision of two IDs as unlikely as a UUID collision.
	digestLength = 16
)

// IDsMax bounds the ids of one transaction. Each is a condition.
const IDsMax = logstore.MaxConditions / 2

// Key returns the key of a message's id in a queue.
func Key(queue *topic.Topic, id []byte) string {
	digest := sha256.Sum256(id)
	if n := queue.Generation(); n > 0 { // a redeclared queue has seen none of the deleted queue's ids
		digest = sha256.Sum256(binary.AppendUvarint(digest[:], n))
	}
	return idPrefix + string(queue.ID[:]) + string(digest[:digestLength])
}

// ArgCacheTTL is the queue argument that sets the window.
const ArgCacheTTL = "x-cache-ttl"

// noWindow ends a day before it begins. Each use of an id can then raise entry.until without
// reaching the present, even within one millisecond or on a node whose clock is behind.
const noWindow = -24 * 60 * 60 * 1000

// Window returns for how many milliseconds an id stays reserved if its message leaves at once.
// RabbitMQ's plugin frees an x-deduplication-header with its message, and applications reuse it for
// the next job. Such an id therefore gets no window, unless the queue has set one.
func Window(queue *topic.Topic, id message.ID) int64 {
	if !id.IsHeader {
		return queue.DedupWindow
	}
	arguments, _, _ := message.ParseTable(queue.Arguments) // the declaration has checked them
	if _, isSet := arguments.Get(ArgCacheTTL); isSet {
		return queue.DedupWindow
	}
	return noWindow
}

type entry struct {
	until  int64          // the end of the window in Unix ms; each use of the ID raises it
	shard  logstore.Shard // 0 until the message is located
	offset int64          // before the message is located, this only changes with each move to the tail
}

// number returns the i-th number of a value, or 0 if the value is shorter.
func number(raw []byte, i int) int64 {
	if len(raw) < 8*(i+1) {
		return 0
	}
	return int64(binary.BigEndian.Uint64(raw[8*i:]))
}

func numbers(ns ...int64) []byte {
	raw := make([]byte, 0, 8*len(ns))
	for _, n := range ns {
		raw = binary.BigEndian.AppendUint64(raw, uint64(n))
	}
	return raw
}

func decode(raw []byte) entry {
	return entry{number(raw, 0), logstore.Shard(number(raw, 1)), number(raw, 2)}
}

func (e entry) encode() []byte { return numbers(e.until, int64(e.shard), e.offset) }

// Settled reports whether a queue has settled a message whose record is still in the log. It is nil
// for queues that delete settled records.
type Settled func(ctx context.Context, queue topic.ID, sh logstore.Shard, offset int64) (bool, error)

// Settles reports whether the publisher has settled a message in the transaction that is being
// checked, or in one that is not committed yet.
type Settles func(sh logstore.Shard, offset int64) bool

func queueOf(key string) (id topic.ID) {
	copy(id[:], key[len(idPrefix):])
	return id
}

// isQueued reports whether the message is located and still in its queue. It is true on an error.
func (e entry) isQueued(ctx context.Context, s *logstore.Store, queue topic.ID, settled Settled) (bool, error) {
	if e.shard == 0 {
		return false, nil
	}
	if stored, _ := partition.Has(s, e.shard, e.offset); !stored || settled == nil {
		return stored, nil
	}
	gone, err := settled(ctx, queue, e.shard, e.offset)
	return !gone || err != nil, err
}

// Check finds duplicate IDs in one transaction. After a conflict the caller starts a new one.
type Check struct {
	// If and Do must be added to the transaction that stores the messages.
	If []logstore.Condition
	Do []logstore.Op
	// Settled may be set before the first use.
	Settled Settled
	// Settles may be set too. The ids of those messages are free.
	Settles Settles

	store    *logstore.Store
	now      int64 // Unix milliseconds
	taken    map[string]bool
	read     []byte // the value that IsDuplicate saw last
	caughtUp bool
	reused   map[topic.ID]*topic.Topic // queues with ids that seem free again
	watched  []watchedKey
	// since has the values that keys had in an earlier retry. It is nil in a first attempt.
	since map[string]entry
}

type watchedKey struct {
	key  string
	read []byte
}

// NewCheck returns a Check without ids.
func NewCheck(s *logstore.Store, nowMillis int64) *Check {
	return &Check{store: s, now: nowMillis, taken: map[string]bool{}, reused: map[topic.ID]*topic.Topic{}}
}

// Repeat marks a new Check as the retry of an outdated Check of the same messages.
func (c *Check) Repeat(failed *Check) {
	if c.since = failed.since; c.since == nil {
		c.since = map[string]entry{}
	}
}

// hasMoved reports whether the id's message has moved to the tail since an earlier retry. The
// message was in the queue at that time, so one that keeps moving cannot starve a publisher. The
// first attempt does not count, because a node that lags may have read the key from before an
// acknowledgement.
func (c *Check) hasMoved(key string, e entry) bool {
	before, known := c.since[key]
	if !known && c.since != nil {
		c.since[key] = e
	}
	return known && e != before && e.shard == 0 && e.offset > 0
}

// IsDuplicate reports whether the id of a Key is in use.
func (c *Check) IsDuplicate(ctx context.Context, key string) (bool, error) {
	c.read, _ = c.store.Get(key)
	e := decode(c.read)
	if c.taken[key] || c.now < e.until || c.hasMoved(key, e) {
		return true, nil
	}
	if e.shard != 0 && c.Settles != nil && c.Settles(e.shard, e.offset) {
		return false, nil
	}
	if e.shard != 0 && !c.caughtUp { // the message may have been acknowledged on another node
		c.caughtUp = true
		if err := c.store.CatchUp(ctx); err != nil {
			return false, err
		}
	}
	return e.isQueued(ctx, c.store, queueOf(key), c.Settled)
}

// Take reserves the ID that IsDuplicate has just found free, for a Window.
func (c *Check) Take(queue *topic.Topic, key string, window int64) {
	c.taken[key] = true
	c.If = append(c.If, logstore.KeyUnchanged(key, c.read))
	c.Do = append(c.Do, logstore.Put(key, entry{until: max(c.now+window, decode(c.read).until+1)}.encode()))
	c.noteReuse(queue)
}

func (c *Check) noteReuse(queue *topic.Topic) {
	if c.read != nil {
		c.reused[queue.ID] = queue
	}
}

// Watch notes for IsOutdated the id that IsDuplicate has just found free.
func (c *Check) Watch(queue *topic.Topic, key string) {
	c.watched = append(c.watched, watchedKey{key, c.read})
	c.noteReuse(queue)
}

// IsOutdated reports whether a watched id may only have seemed free. It protects a refusal in the
// way that conditions protect a commit. The store must have caught up before the Check began.
func (c *Check) IsOutdated(ctx context.Context) (bool, error) {
	if err := c.Finish(ctx); err != nil {
		return false, err
	}
	for _, w := range c.watched {
		if raw, _ := c.store.Get(w.key); !bytes.Equal(raw, w.read) {
			return true, nil
		}
	}
	return false, nil
}

// Finish is called before the commit. If an id only seemed free because its message was not
// located yet, Finish changes the id's key, and the commit ends in a conflict.
func (c *Check) Finish(ctx context.Context) error {
	for _, queue := range c.reused {
		if err := locate(ctx, c.store, queue); err != nil {
			return err
		}
	}
	clear(c.reused)
	return nil
}
