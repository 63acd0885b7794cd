package publish

import (
	"context"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// After a cutover, a message that goes to an event topic is omitted from the queue. A cutover may
// begin or end between routing and commit. A WriteBatch therefore always builds the queue's copy
// and records which topics get the same message. It decides whether to omit the copy before each
// commit attempt (docs/internals/cutover.md).

// topicCopy is a message's record in a topic that could be the event topic of a cutover.
type topicCopy struct {
	topic     *topic.Topic
	partition int
	offset    int64 // its offset if a Kafka transaction has already appended it, else notStored
}

const notStored = math.MaxInt64

// copyRange is the part of overlaps.copies that belongs to one message.
type copyRange struct{ from, to int32 }

// overlaps tracks the messages of a WriteBatch that go to both a queue and a topic.
type overlaps struct {
	source  topicCopy // of the Kafka batch that is being routed, if any
	copies  []topicCopy
	last    copyRange
	adding  bool // last belongs to the message that is being added
	vhosts  []string
	omitted bool // the last ApplyCutovers omitted a copy
}

// batchOverlaps tracks the records of a batch that go to both a queue and a topic.
type batchOverlaps struct {
	first   int         // index of the first such record
	records []copyRange // one per record, starting at first
	queues  []queueShard
	omitted map[logstore.Shard][]bool // by the record's offset
}

type queueShard struct {
	queue *topic.Topic
	shard logstore.Shard
}

func (o *overlaps) reset() {
	clear(o.copies)
	*o = overlaps{copies: o.copies[:0], vhosts: o.vhosts[:0]}
}

func (o *batchOverlaps) reset() {
	clear(o.queues)
	*o = batchOverlaps{records: o.records[:0], queues: o.queues[:0]}
}

// storesAll reports whether t is a plain topic that never rejects or diverts a message. Only such a
// topic can replace a queue's copy.
func storesAll(t *topic.Topic) bool {
	return !t.IsQueue() && !t.Internal && !t.Importing && !t.IsGated() && !hasSchema(t)
}

// begin must be called before a message's records are added. It reports whether the message goes to
// both a queue and a topic, in which case the caller must call end. also is an optional extra
// destination.
func (o *overlaps) begin(to []*topic.Topic, also topicCopy) bool {
	if o.adding || len(to) < 2 && also.topic == nil {
		return false
	}
	from, hasQueue := len(o.copies), false
	note := func(c topicCopy) {
		if c.topic.IsQueue() {
			hasQueue = true
		} else if storesAll(c.topic) {
			o.copies = append(o.copies, c)
		}
	}
	for _, t := range to {
		note(topicCopy{topic: t, offset: notStored})
	}
	if also.topic != nil {
		note(also)
	}
	added := o.copies[from:]
	o.adding = hasQueue && len(added) > 0
	if !o.adding || slices.Equal(added, o.copies[o.last.from:o.last.to]) {
		o.copies = o.copies[:from]
		return o.adding
	}
	o.last = copyRange{int32(from), int32(len(o.copies))}
	if vhost := added[0].topic.Namespace; !slices.Contains(o.vhosts, vhost) {
		o.vhosts = append(o.vhosts, vhost)
	}
	return true
}

func (o *overlaps) end() { o.adding = false }

// markBCC lets a rollback see that a message had BCC keys, without revealing them to the topic's
// readers. It stores the routing key as the only blind key, which changes no dead letter's route.
func markBCC(m *message.Published) *message.Published {
	if m.WithBCC == nil || len(m.Blind) > 0 {
		return m
	}
	marked := *m
	marked.Blind = appendShort(nil, m.RoutingKey)
	return &marked
}

// AsOneMessage runs add, and treats the records that it adds for home and others as copies of one
// message, so that cutovers apply to them.
func (g *WriteBatch) AsOneMessage(home *topic.Topic, others []*topic.Topic, add func() error) error {
	if len(others) > 0 && g.overlaps.begin(others, topicCopy{topic: home, offset: notStored}) {
		defer g.overlaps.end()
	}
	return add()
}

// noteOverlap records which topics have a copy of the record that was just added to queue t.
func (g *WriteBatch) noteOverlap(t *topic.Topic, sh logstore.Shard) {
	if !g.overlaps.adding || !t.IsQueue() {
		return
	}
	b := g.batches.last // usually the queue's, which saves each captured publish a map lookup
	if b.shards[0] != sh {
		b = g.batches.newest[sh]
	}
	o, offset := &b.overlaps, b.records.Len()-1
	if len(o.records) == 0 {
		o.first = offset
	}
	if offset == o.first { // all records of a batch go to the same shards
		o.queues = append(o.queues, queueShard{t, sh})
	}
	for o.first+len(o.records) <= offset {
		o.records = append(o.records, copyRange{})
	}
	o.records[offset-o.first] = g.overlaps.last
}

// ApplyCutovers decides which copies AppendOps omits, and returns the conditions for committing its
// operations. It waits while the cutover of one of the queues begins or ends. Store calls it
// itself.
func (g *WriteBatch) ApplyCutovers(ctx context.Context, s *logstore.Store) (conditions []logstore.Condition, err error) {
	var inUse []string
	for _, vhost := range g.overlaps.vhosts {
		unchanged, used := cutover.Version(s, vhost)
		conditions = append(conditions, unchanged)
		if used {
			inUse = append(inUse, vhost)
		}
	}
	if inUse == nil && !g.overlaps.omitted {
		return conditions, nil
	}
	g.overlaps.omitted = false
	for _, b := range g.batches.list[:g.batches.n] {
		b.overlaps.omitted = nil
		for _, to := range b.overlaps.queues {
			q := cutover.Queue{Vhost: to.queue.Namespace, ID: to.queue.ID}
			if !slices.Contains(inUse, q.Vhost) {
				continue // the version condition would miss a new cutover that ends before the commit
			}
			if err := q.AwaitFence(ctx, s); err != nil {
				return nil, err
			}
			if q.Exists(s) {
				g.omit(s, b, q, to.shard)
			}
		}
	}
	return conditions, nil
}

// omit marks the records of b that q must not store, because its group reads them from a topic.
func (g *WriteBatch) omit(s *logstore.Store, b *batch, q cutover.Queue, sh logstore.Shard) {
	o, omitted := &b.overlaps, make([]bool, b.records.Len())
	for i, r := range o.records {
		if i > 0 && r == o.records[i-1] {
			omitted[o.first+i] = omitted[o.first+i-1]
		} else {
			omitted[o.first+i] = slices.ContainsFunc(g.overlaps.copies[r.from:r.to], func(c topicCopy) bool { return c.replaces(s, q) })
		}
	}
	if !slices.Contains(omitted, true) {
		return
	}
	if o.omitted == nil {
		o.omitted = map[logstore.Shard][]bool{}
	}
	o.omitted[sh], g.overlaps.omitted = omitted, true
}

// replaces reports whether q's consumer group reads this copy, so that q does not need its own.
func (c topicCopy) replaces(s *logstore.Store, q cutover.Queue) bool {
	starts := q.Starts(s, c.topic.ID)
	if starts == nil || c.offset < starts.Of(c.partition) {
		return false
	}
	_, err := s.Live(c.topic.Shards[0]) // a route may still name a deleted topic
	return err == nil
}

// isOmitted reports whether a cutover has omitted the candidate, which then needs no admission.
func (c *candidate) isOmitted() bool {
	omitted := c.batch.overlaps.omitted[c.shard]
	return c.offset < int64(len(omitted)) && omitted[c.offset]
}

// appendRemaining appends the operations of a batch without its omitted and refused copies.
func (b *batch) appendRemaining(ops []logstore.Op, built record.Batch) ([]logstore.Op, error) {
	leftOut := map[logstore.Shard][]bool{}
	for sh, omitted := range b.overlaps.omitted {
		leftOut[sh] = slices.Clone(omitted)
	}
	for _, c := range b.refused {
		if leftOut[c.shard] == nil {
			leftOut[c.shard] = make([]bool, b.records.Len())
		}
		leftOut[c.shard][c.offset] = true
	}
	for _, sh := range b.shards {
		if leftOut[sh] == nil {
			ops = append(ops, logstore.ShareBatch(sh, built))
		}
	}
	var headers []record.RecordHeader
	for _, sh := range b.shards {
		skips := leftOut[sh]
		if !slices.Contains(skips, false) {
			continue
		}
		rest := record.NewBuilder()
		for it := built.Iter(nil); it.Next(); {
			if rec := it.Record(); !skips[it.Offset()] {
				headers = rec.AppendHeaders(headers[:0])
				rest.Append(it.Timestamp(), rec.Key, rec.Value, headers)
				rest.SetRecordAttributes(rec.Attributes)
			}
		}
		var err error
		if ops, err = appendBuilt(ops, sh, rest); err != nil {
			return ops, err
		}
	}
	return ops, nil
}
