package publish

import (
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/direct"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/dedup"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
	"github.com/polylog-broker/polylog/viewlayer/vhostquota"
)

// WriteBatch is a write batch: the messages to store in one log transaction. It copies them, and is
// not safe for concurrent use. The zero value is empty.
type WriteBatch struct {
	// Log is the store that will get the messages. If it is set, a message for several queues may be
	// stored once, and the records get text headers. Otherwise each queue gets a copy.
	Log *logstore.Store
	// Gate, if set, applies length limits and deduplication when the messages are committed.
	Gate Gate
	// Quota makes Store refuse the messages at their vhost's storage quota. The broker's own writers
	// leave it unset, because they move messages that were already confirmed.
	Quota vhostquota.Vhost
	// Holds is for messages whose publisher is gone, such as dead letters. If their topic is being
	// imported, they wait for the import to end instead of causing a *topic.ImportError (held.go). If
	// they fail schema validation, they are diverted. Log must be a *logstore.Store.
	Holds bool
	// Diverts means that the protocol cannot report a rejection to the publisher. Messages that fail
	// schema validation are then diverted, unless the topic sets schema.invalid (schema.go).
	Diverts bool
	// AlwaysDiverts means that the publisher gets an acknowledgement in any case, so even
	// schema.invalid=refuse diverts the message.
	AlwaysDiverts bool
	// Keeps means that the publisher will not resend the message being added, so the broker must keep
	// it if a queue rejects it. Holds implies Keeps. See keeping.go.
	Keeps bool
	// Splits means that the caller tries again with fewer messages if Store returns a *FullError.
	Splits bool
	// Direct lets Store wait for the upload of the messages for direct topics (direct.go). The
	// broker's own writers leave it off, because they hold locks or serve other topics too.
	Direct bool
	// Producer is the connection that has sent the messages. If it is nil, only a large write is
	// uploaded.
	Producer *direct.Producer

	converter message.Converter
	batches   batches
	limits    limits
	messages  int
	bytes     int // total size of the records
	turn      uint32
	to        []logstore.Shard // the shards of the message being added
	run       []logstore.Shard // the shards of the latest run of copied messages
	runBytes  int              // the size of that run
	ops       []logstore.Op
	envelope  []byte                // the key of a delayed message
	source    []record.RecordHeader // envelope header naming the topic being routed
	keyed     keyed
	capturing capturing
	overlaps  overlaps
	schemas   schemas
	layout    layout
	packing   packing
	early     earliness
	sizeMeter *sizeMeter      // set only while sizing a Kafka transaction
	result    logstore.Result // the result of the last commit
}

// FullError means that a transaction has no space for a message with all its queues.
type FullError struct{ Bytes, Queues int }

func (e *FullError) Error() string {
	return fmt.Sprintf("no room for a message of %d bytes for %d queues in one transaction: the limit is %d bytes, %d batches and %d deduplication ids",
		e.Bytes, e.Queues, WriteBatchMax, shardsMax, dedup.IDsMax)
}

const (
	// WriteBatchMax bounds the bytes of a write batch, and shardsMax its appends. The rest of a
	// transaction is left to the operations that are committed with them.
	WriteBatchMax = logstore.MaxTxn - 512<<10
	shardsMax     = logstore.MaxOps / 2
	// framingMax is the overhead that Fits allows per record; see estimate.
	framingMax = 4 << 10
	// shareBytes is the size from which messages for several queues are shared instead of copied. A
	// shared batch costs each queue an index entry and a read, and splits the queue's other messages
	// into two batches.
	shareBytes = 4 << 10
)

// Fits reports whether the write batch has space for a message to these topics.
func (g *WriteBatch) Fits(to []*topic.Topic, m *message.Published) bool {
	copies := len(to)
	if copies > 1 && g.canShare() {
		copies = g.keyed.variants(to)
		if !g.schemas.skips && slices.ContainsFunc(to, hasSchema) {
			copies = min(copies+2, len(to)) // plus a schema-stamped copy and a diverted copy
		}
	}
	return g.hasCapacity(copies, m) && g.batches.appends+len(to) <= shardsMax && (g.layout != mixed || g.limits.hasCapacityForIDs(to))
}

func (g *WriteBatch) canShare() bool { return g.Log != nil }

func (g *WriteBatch) hasCapacity(copies int, m *message.Published) bool {
	return copies*g.reserve(m) <= g.capacity()
}

// estimate returns a size that the record of a message exceeds only with unusual headers or keys.
func estimate(m *message.Published) int {
	return len(m.Body) + 2*len(m.Properties) + len(m.Blind) + framingMax
}

// readLogSettings looks up the supported headers and early delivery, before the first message.
func (g *WriteBatch) readLogSettings() {
	if g.messages == 0 {
		g.early = earlinessOf(g.Log)
		g.converter.TextHeaders = g.Log != nil
		g.converter.ShowsProperties = g.Log != nil && g.Log.AllHaveRevision(revision.ShownProperties)
	}
}

func (g *WriteBatch) valueOf(m *message.Published) []byte {
	switch {
	case m.IsTombstone():
		return nil
	case m.Body == nil:
		return []byte{} // nil would mean a tombstone
	}
	return m.Body
}

func (g *WriteBatch) capacity() int { return WriteBatchMax - g.bytes - g.batches.n*record.HeaderSize }

// Add adds a message for the given distinct topics, with nowMillis as its arrival time. On error,
// nothing is added. The error is a *FullError, a *topic.ImportError or comes from
// message.Converter.AppendAMQP.
func (g *WriteBatch) Add(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	if len(to) == 0 {
		return nil
	}
	if !g.Fits(to, m) {
		return &FullError{len(m.Body), len(to)}
	}
	g.readLogSettings()
	if !g.overlaps.begin(to, g.overlaps.source) {
		err := g.add(to, m, nowMillis)
		if err == nil {
			g.noteEarly(to, m)
		}
		return err
	}
	err := g.add(to, markBCC(m), nowMillis)
	g.overlaps.end()
	return err
}

// add implements Add after the capacity check.
func (g *WriteBatch) add(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	if !g.schemas.skips && slices.ContainsFunc(to, hasSchema) {
		return g.addChecked(to, m, nowMillis)
	}
	isKeyed := false
	for _, t := range to {
		if t.Importing {
			return g.addHeld(to, m, nowMillis)
		}
		if isDelayedExchange(t) {
			return g.addDelayed(to, m, nowMillis)
		}
		isKeyed = isKeyed || variantOf(t) != variant{}
	}
	if isKeyed {
		return g.addKeyed(to, m, nowMillis)
	}
	err := g.addSame(to, m, nowMillis)
	if err == nil {
		g.noteAdded(to, g.to, m)
	}
	return err
}

// noteAdded counts a message whose records were added to the shards of these topics.
func (g *WriteBatch) noteAdded(to []*topic.Topic, shards []logstore.Shard, m *message.Published) {
	g.messages++
	for i, t := range to {
		g.noteDirect(t, shards[i])
		g.noteOverlap(t, shards[i])
		g.capturing.note(t, shards[i])
		if t.IsGated() {
			g.noteLimited(t, shards[i], len(m.Body), g.converter.DedupID())
		}
	}
}

// addSame adds the same record for all topics, and leaves their shards in g.to.
func (g *WriteBatch) addSame(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	g.to = g.to[:0]
	for _, t := range to {
		sh, err := g.shardOfAMQP(t, m)
		if err != nil {
			return err
		}
		g.to = append(g.to, sh)
	}
	if g.sizeMeter != nil {
		g.sizeMeter.setTargets(to)
	}
	first, copies := g.to[:1], g.to[1:]
	switch {
	case len(copies) == 0 || g.layout == copied:
	case !g.capturing.follows && !slices.ContainsFunc(to, mayReject):
		if g.layout == shared || g.shouldShare(m) {
			first, copies = g.to, nil
		}
	case g.layout == shared || len(m.Body) >= shareBytes && g.canShare() || !g.hasCapacity(len(g.to), m):
		b := g.batches.begin(g.to)
		err := g.addRecords(to, g.to, nil, m, nowMillis)
		b.closed = true // see candidate
		return err
	}
	return g.addRecords(to, first, copies, m, nowMillis)
}

// addRecords adds a message to one batch for the first shards, and a copy for each further shard.
func (g *WriteBatch) addRecords(to []*topic.Topic, first, copies []logstore.Shard, m *message.Published, nowMillis int64) error {
	b := g.batches.builder(first...)
	g.keyed.remember(b)
	mark, before := b.Mark(), b.Size()
	if err := g.converter.AppendAMQP(b, nowMillis, m); err != nil {
		b.Rewind(mark)
		return err
	}
	// Headers that are stored as JSON can make the record larger than Fits has estimated.
	size := b.Size() - before
	if (1+len(copies))*size > g.capacity() {
		b.Rewind(mark)
		return &FullError{len(m.Body), len(g.to)}
	}
	if err := g.checkCopyBackSizes(size, to...); err != nil {
		b.Rewind(mark)
		return err
	}
	g.bytes += size
	if g.sizeMeter != nil {
		g.sizeMeter.measure(g.to, size)
	}
	for _, sh := range copies {
		b = g.batches.builder(sh)
		g.keyed.remember(b)
		before = b.Size()
		if err := g.converter.AppendAMQP(b, nowMillis, m); err != nil {
			// The same conversion just succeeded, and the capacity was checked.
			panic("a message could be stored for one topic and not for the next: " + err.Error())
		}
		g.bytes += b.Size() - before
	}
	return nil
}

// shouldShare decides whether the message for the shards g.to is stored once. Small messages whose
// queues keep changing are copied, because they would need a batch each.
func (g *WriteBatch) shouldShare(m *message.Published) bool {
	if !g.hasCapacity(len(g.to), m) {
		return true // Fits assumed that it is shared
	}
	if !g.canShare() {
		return false
	}
	if g.batches.open(g.to) != nil || !g.batches.hasAny(g.to) {
		return true // sharing needs no more appends than copying
	}
	if !slices.Equal(g.run, g.to) {
		g.run, g.runBytes = append(g.run[:0], g.to...), 0
	}
	if g.runBytes += len(m.Body) + len(m.Properties) + len(m.Blind); g.runBytes < shareBytes {
		return false
	}
	g.runBytes = 0
	return true
}

// AddMoved adds a copy of a stored record, marked as moved, for the tail of a shard.
func (g *WriteBatch) AddMoved(sh logstore.Shard, rec record.Record, ts int64, moved message.Moved) error {
	g.readLogSettings()
	b := g.batches.builder(sh)
	before := b.Size()
	if err := g.converter.AppendMoved(b, rec, ts, moved); err != nil {
		return err
	}
	g.bytes += b.Size() - before
	g.messages++
	return nil
}

// AddMQTT adds an MQTT message for the shard that ShardOfMQTT has chosen. If the topic is deleted
// before the commit, Commit fails with a *logstore.UnknownShardError, so that the caller can create
// the topic again. The error is a *topic.ImportError or that of message.Converter.AppendMQTT.
func (g *WriteBatch) AddMQTT(queue *topic.Topic, sh logstore.Shard, m *message.MQTT, nowMillis int64) error {
	g.schemas.keptOut = false
	if !g.schemas.skips && hasSchema(queue) {
		return g.addCheckedMQTT(queue, sh, *m, nowMillis)
	}
	if queue.Importing {
		convert := func(alone *WriteBatch, t *topic.Topic) error { return alone.AddMQTT(t, sh, m, nowMillis) }
		return g.hold([]*topic.Topic{queue}, nowMillis, convert, nil)
	}
	g.readLogSettings()
	b := g.batches.builder(sh)
	mark, before := b.Mark(), b.Size()
	if err := g.converter.AppendMQTT(b, nowMillis, m); err != nil {
		return err
	}
	if err := g.checkCopyBackSizes(b.Size()-before, queue); err != nil {
		b.Rewind(mark)
		return err
	}
	g.batches.last.required = true
	g.bytes += b.Size() - before
	g.messages++
	g.noteDirect(queue, sh)
	g.noteOverlap(queue, sh)
	if queue.IsGated() {
		g.noteLimited(queue, sh, len(m.Payload), g.converter.DedupID())
	}
	return nil
}

// AddRecord adds a record as it is, without deduplication. The write batch must have space for it.
func (g *WriteBatch) AddRecord(t *topic.Topic, sh logstore.Shard, ts int64, key, value []byte, headers []record.RecordHeader) {
	g.readLogSettings() // for the messages that follow
	b := g.batches.builder(sh)
	before := b.Size()
	b.Append(ts, key, value, headers)
	g.bytes += b.Size() - before
	g.messages++
	g.noteLimited(t, sh, len(value), message.ID{})
	if g.sizeMeter != nil {
		g.sizeMeter.setTargets([]*topic.Topic{t})
		g.sizeMeter.measure([]logstore.Shard{sh}, b.Size()-before)
	}
}

// Len returns the number of messages.
func (g *WriteBatch) Len() int { return g.messages }

// Bytes returns the messages' size in the log.
func (g *WriteBatch) Bytes() int { return g.bytes }

// Cap returns the bytes of memory that the write batch keeps for its records.
func (g *WriteBatch) Cap() (n int) {
	for _, b := range g.batches.list {
		n += b.records.Cap()
	}
	return n
}

// Reset removes all messages.
func (g *WriteBatch) Reset() {
	g.batches.reset()
	g.limits.reset()
	g.overlaps.reset()
	g.schemas.reset()
	g.packing.reset()
	g.messages, g.bytes, g.runBytes = 0, 0, 0
}

// AppendOps appends the operations that store the messages to those of a transaction. They are
// valid until the write batch changes. Call ApplyCutovers first if the messages were routed.
func (g *WriteBatch) AppendOps(ops []logstore.Op) ([]logstore.Op, error) {
	g.ReportViolations()
	return g.batches.appendOps(ops)
}

// DropDeleted drops the messages for topics that were deleted since the messages were routed, and
// reports whether there were any. Call it after a *logstore.UnknownShardError.
func (g *WriteBatch) DropDeleted(s *logstore.Store) (dropped bool) {
	return g.batches.dropDeleted(s)
}
