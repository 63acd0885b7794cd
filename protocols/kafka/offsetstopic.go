package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/group"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// offsetsTopic is where Kafka stores committed offsets, and where lag monitors such as Burrow read
// them. Here it is a copy of what OffsetFetch answers. It is created when a client first asks for
// it, so a broker without such a monitor does not pay for it.
const offsetsTopic = "__consumer_offsets"

const (
	offsetsInterval     = time.Second    // the shortest pause between two rounds of MirrorOffsets
	offsetsPauseFactor  = 20             // the pause is at least this many times as long as a comparison
	offsetsTombstoneAge = 24 * time.Hour // Kafka's default delete.retention.ms
	offsetsPerTxn       = 500
	offsetsReadBytes    = 1 << 20
)

func (s *Server) createOffsetsTopic(ctx context.Context) (*topic.Topic, error) {
	return s.opts.Topics.Create(ctx, topic.Spec{
		Namespace: topic.DefaultNamespace, Name: offsetsTopic, Partitions: 1, AckPolicy: topic.Retain,
		Durable: true, Internal: true, Config: map[string]string{topic.ConfigCleanupPolicy: "compact"},
	})
}

// MirrorOffsets brings __consumer_offsets up to date, if that topic exists, and returns the pause
// before the next call. It keeps no state between calls, so another node can take over at any time.
func (s *Server) MirrorOffsets(ctx context.Context) (pause time.Duration, err error) {
	t, err := s.opts.Topics.FindKafka(topic.DefaultNamespace, offsetsTopic)
	if _, unknown := errors.AsType[*topic.UnknownError](err); unknown || err == nil && !t.Internal {
		return offsetsInterval, nil
	}
	if err != nil {
		return 0, err
	}
	m := offsetsMirror{store: s.opts.Store, shard: t.Shards[0], now: s.opts.Now(), pending: s.offsetRecords()}
	if err := m.compare(); err != nil {
		return 0, err
	}
	pause = max(offsetsInterval, offsetsPauseFactor*s.opts.Now().Sub(m.now))
	if err = m.write(ctx); errors.Is(err, logstore.ErrConflict) {
		err = nil // another node wrote meanwhile; the next round compares again
	}
	return pause, err
}

// offsetRecords returns all committed offsets as Kafka encodes them, the values by their keys. Both
// have version 1, which old monitors decode too.
func (s *Server) offsetRecords() map[string][]byte {
	records := map[string][]byte{}
	s.opts.Groups.EachBookmark(topic.DefaultNamespace, func(name string, b group.Bookmark) {
		t, err := s.opts.Topics.FindID(b.Topic)
		if err != nil {
			return // the topic was deleted
		}
		key := kmsg.OffsetCommitKey{Version: 1, Group: name, Topic: topic.KafkaName(t.Name), Partition: b.Partition}
		value := kmsg.OffsetCommitValue{
			Version: 1, Offset: s.skipAcknowledged(t, b).Offset, Metadata: b.Metadata,
			CommitTimestamp: b.Committed, ExpireTimestamp: cmp.Or(b.Expires, -1),
		}
		records[string(key.AppendTo(nil))] = value.AppendTo(nil)
	})
	return records
}

// offsetsMirror is one round of MirrorOffsets.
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
		if value == nil && m.now.Sub(time.UnixMilli(r.timestamp)) > offsetsTombstoneAge {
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
	var buffer logstore.Buffer
	for at < end {
		chunk, err := m.store.Read(m.shard, at, offsetsReadBytes, &buffer)
		if err != nil {
			return nil, err
		}
		for _, batch := range chunk.Batches {
			it := batch.Iter(nil)
			for it.Next() {
				r := it.Record()
				if older, ok := newest[string(r.Key)]; ok {
					m.outdate(older)
				}
				newest[string(r.Key)] = mirroredRecord{it.Offset(), it.Timestamp(), bytes.Clone(r.Value)}
			}
			if it.Err() != nil {
				return nil, it.Err()
			}
		}
		at = chunk.Next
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
