package publish

import (
	"context"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A topic rejects publishes while it is being imported. Rejecting a dead letter, an MQTT will or a
// delayed message would lose it, because no publisher can retry. Its record goes to the delay inbox
// instead, wrapped like a delayed Kafka record, and package delay releases it after the import.

// BeginImport creates the delay inbox and calls topic.Catalog.BeginImport.
func BeginImport(ctx context.Context, topics *topic.Catalog, t *topic.Topic, source string) error {
	if _, err := CreateInbox(ctx, topics.Store()); err != nil {
		return err
	}
	return topics.BeginImport(ctx, t, source)
}

// heldRecord is a record that waits in the inbox for an import to end. The first header names its
// topic and partition.
type heldRecord struct {
	key, value []byte
	headers    []record.RecordHeader
}

// addHeld implements Add when at least one topic is being imported.
func (g *WriteBatch) addHeld(to []*topic.Topic, m *message.Published, nowMillis int64) error {
	var open, closed []*topic.Topic
	for _, t := range to {
		if t.Importing {
			closed = append(closed, t)
		} else {
			open = append(open, t)
		}
	}
	return g.hold(closed, nowMillis,
		func(alone *WriteBatch, t *topic.Topic) error { return alone.Add([]*topic.Topic{t}, m, nowMillis) },
		func() error { return g.Add(open, m, nowMillis) })
}

// hold adds an inbox record for each topic in closed, using convert to build it. The optional
// addOthers adds the message for its other topics. If that fails, hold adds nothing.
func (g *WriteBatch) hold(closed []*topic.Topic, nowMillis int64, convert func(*WriteBatch, *topic.Topic) error, addOthers func() error) error {
	var inbox logstore.Shard
	canHold := g.Log != nil && g.Holds
	if canHold {
		inbox, canHold = FindInbox(g.Log)
	}
	if !canHold {
		return closed[0].CheckWritable()
	}
	var records []heldRecord
	reserved := 0
	for _, t := range closed {
		r, size, err := g.convertHeld(t, convert)
		if err != nil {
			return err
		}
		if records, reserved = append(records, r), reserved+size; reserved > g.capacity() {
			return &FullError{len(r.value), len(closed)}
		}
	}
	if addOthers != nil {
		g.bytes += reserved
		err := addOthers()
		g.bytes -= reserved
		if err != nil {
			return err
		}
	}
	for _, r := range records {
		g.AddRecord(&topic.Topic{}, inbox, nowMillis, r.key, r.value, r.headers)
	}
	return nil
}

// convertHeld returns the record that t would store if it were not being imported, and an upper
// bound on its size.
func (g *WriteBatch) convertHeld(t *topic.Topic, convert func(*WriteBatch, *topic.Topic) error) (heldRecord, int, error) {
	open, alone := *t, WriteBatch{Log: g.Log, Holds: true, turn: g.turn}
	open.Importing, alone.schemas.skips = false, true
	if err := convert(&alone, &open); err != nil {
		return heldRecord{}, 0, err
	}
	g.turn = alone.turn
	only := alone.batches.list[0]
	built, err := only.records.Build()
	if err != nil {
		return heldRecord{}, 0, err
	}
	it := built.Iter(nil)
	it.Next()
	rec, target := it.Record(), targetHeader(t, int32(slices.Index(t.Shards, only.shards[0])))
	return heldRecord{rec.Key, rec.Value, rec.AppendHeaders([]record.RecordHeader{target})}, built.Len() + 2*targetLength, it.Err()
}
