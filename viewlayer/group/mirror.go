package group

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	offsetsTombstoneAge = 24 * time.Hour // Kafka's default delete.retention.ms
	offsetsPerTxn       = 500
	offsetsReadBytes    = 1 << 20
)

// OffsetEncoder returns the record for a group's committed offset, or a nil key to omit it.
type OffsetEncoder func(group string, b Bookmark) (key, value []byte)

// MirrorOffsets makes an internal topic a compacted copy of the committed offsets of its namespace,
// and returns how long the comparison has taken. New records get the time now. It keeps no state
// between calls, so another node can take over at any time.
func (c *Coordinator) MirrorOffsets(ctx context.Context, t *topic.Topic, now time.Time, encode OffsetEncoder) (compared time.Duration, err error) {
	began := c.opts.Now()
	m := offsetsMirror{store: c.opts.Store, shard: t.Shards[0], now: now, pending: map[string][]byte{}}
	c.EachBookmark(t.Namespace, func(group string, b Bookmark) {
		if key, value := encode(group, b); key != nil {
			m.pending[string(key)] = value
		}
	})
	if err := m.compare(); err != nil {
		return 0, err
	}
	compared = c.opts.Now().Sub(began)
	if err = m.write(ctx); errors.Is(err, logstore.ErrConflict) {
		err = nil // another node wrote meanwhile; the next round compares again
	}
	return compared, err
}

type offsetsMirror struct {
	store    *logstore.Store
	shard    logstore.Shard
	now      time.Time
	end      int64             // the offset of the next record
	pending  map[string][]byte // records to append, by key; nil is a tombstone
	outdated []logstore.Range  // records to delete
}

// mirroredRecord is the newest record of a key in the topic.
type mirroredRecord struct {
	offset, timestamp int64
	value             []byte
}

func (m *offsetsMirror) outdate(r mirroredRecord) {
	m.outdated = append(m.outdated, logstore.Range{From: r.offset, To: r.offset + 1})
}

// compare reduces pending to the records that the topic lacks, and finds the outdated ones.
func (m *offsetsMirror) compare() error {
	newest, err := m.read()
	if err != nil {
		return err
	}
	for key, r := range newest {
		value := m.pending[key]
		if !bytes.Equal(value, r.value) {
			m.pending[key] = value // a tombstone, if the offset was removed
			m.outdate(r)
			continue
		}
		delete(m.pending, key)
		// The last record stays, because a monitor that loads the topic waits for it.
		if value == nil && r.offset < m.end-1 && m.now.Sub(time.UnixMilli(r.timestamp)) > offsetsTombstoneAge {
			m.outdate(r)
		}
	}
	return nil
}

// read returns the newest record of each key. An interrupted round may have left older ones.
func (m *offsetsMirror) read() (map[string]mirroredRecord, error) {
	at, end, err := m.store.Bounds(m.shard)
	if err != nil {
		return nil, err
	}
	m.end = end
	newest := map[string]mirroredRecord{}
	for r := new(partition.Reader); at < end; at = r.Resume() {
		if err := r.LoadAt(m.store, m.shard, at, offsetsReadBytes); err != nil {
			return nil, err
		}
		for r.NextBatch(true) {
			for r.Next() {
				rec := r.Record()
				if older, ok := newest[string(rec.Key)]; ok {
					m.outdate(older)
				}
				newest[string(rec.Key)] = mirroredRecord{r.Offset(), r.Timestamp(), bytes.Clone(rec.Value)}
			}
		}
		if err := r.Err(); err != nil {
			return nil, err
		}
	}
	return newest, nil
}

// write appends before it deletes, so that a reader finds every key at any time.
func (m *offsetsMirror) write(ctx context.Context) error {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(m.pending)), offsetsPerTxn) {
		builder := record.NewBuilder()
		for _, key := range keys {
			builder.Append(m.now.UnixMilli(), []byte(key), m.pending[key], nil)
		}
		batch, err := builder.Build()
		if err != nil {
			return err
		}
		if err := m.commit(ctx, logstore.AppendBatch(m.shard, batch)); err != nil {
			return err
		}
		m.end += int64(len(keys))
	}
	slices.SortFunc(m.outdated, func(a, b logstore.Range) int { return cmp.Compare(a.From, b.From) })
	for ranges := range slices.Chunk(m.outdated, logstore.MaxRanges) {
		if err := m.commit(ctx, logstore.Delete(m.shard, ranges...)); err != nil {
			return err
		}
	}
	return nil
}

func (m *offsetsMirror) commit(ctx context.Context, op logstore.Op) error {
	_, err := m.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.NextIs(m.shard, m.end)}, Do: []logstore.Op{op}, Wait: logstore.Durable,
	})
	return err
}
