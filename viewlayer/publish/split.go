package publish

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A delayed Kafka record is stored in the inbox with one more header in front. That header has no
// name, and its value is the topic's id and the partition as a big-endian uint32.
const (
	idLength     = len(topic.ID{})
	targetLength = idLength + 4
)

// SplitMax bounds the decompressed bytes of a batch with delayed records. The envelopes of the
// smallest records are less than three times as large, and so fit into one transaction.
const SplitMax = 16 << 20

// Split returns the operations that store a validated Kafka batch. Records with a
// message.HeaderDelay go to the inbox. The others go to the given partition, or to the partition
// for their priority. If the batch is too large, the error matches record.ErrTooLarge.
func Split(b record.Batch, t *topic.Topic, partition int32, inbox logstore.Shard, nowMillis int64) ([]logstore.Op, error) {
	ops, _, err := split(b, t, partition, inbox, nowMillis)
	return ops, err
}

// split is Split, and also returns the topic's shards that get records.
func split(b record.Batch, t *topic.Topic, partition int32, inbox logstore.Shard, nowMillis int64) ([]logstore.Op, []logstore.Shard, error) {
	immediate, delayed := map[logstore.Shard]*record.Builder{}, record.NewBuilder()
	headers := []record.RecordHeader{targetHeader(t, partition)}
	var negated []byte
	it := b.Iter(&record.Scratch{Limit: SplitMax})
	for it.Next() {
		rec := it.Record()
		headers = rec.AppendHeaders(headers[:1])
		ms := message.DelayOf(rec)
		if ms == 0 || !t.Delays() {
			sh := ShardOfRecord(t, t.Shards[partition], rec)
			if immediate[sh] == nil {
				immediate[sh] = newPart(b)
			}
			immediate[sh].Append(it.Timestamp(), rec.Key, rec.Value, headers[1:])
			continue
		}
		negated = strconv.AppendInt(negated[:0], -ms, 10)
		for i := range headers {
			if string(headers[i].Key) == message.HeaderDelay {
				headers[i].Value = negated
			}
		}
		delayed.Append(nowMillis+ms, rec.Key, rec.Value, headers)
	}
	if it.Err() != nil {
		return nil, nil, it.Err()
	}
	ops, err := appendBuilt(nil, inbox, delayed)
	for sh, records := range immediate {
		if err == nil {
			ops, err = appendBuilt(ops, sh, records)
		}
	}
	if delayed.Len() > 0 {
		ops = append(ops, logstore.Remove(DelayWatchKey(t)))
	}
	return ops, slices.Collect(maps.Keys(immediate)), err
}

// newPart returns a builder for some of a batch's records. The part of a transactional batch is
// committed or aborted with it. It has no sequence, because sequences belong to the partition that
// the producer chose.
func newPart(b record.Batch) *record.Builder {
	part := record.NewBuilder()
	beginPart(part, b)
	return part
}

// beginPart initializes an existing, empty builder as newPart does.
func beginPart(part *record.Builder, b record.Batch) {
	part.SetLogAppendTime(b.LogAppendTime())
	if c := b.Codec(); c != record.Gzip && c != record.Snappy { // their parts stay uncompressed
		part.SetCodec(c)
	}
	if b.Transactional() {
		part.SetTransactional(true)
		part.SetProducer(b.ProducerID(), b.ProducerEpoch(), -1)
	}
}

func appendBuilt(ops []logstore.Op, sh logstore.Shard, b *record.Builder) ([]logstore.Op, error) {
	if b.Len() == 0 {
		return ops, nil
	}
	batch, err := b.Build()
	return append(ops, logstore.AppendBatch(sh, batch)), err
}

func targetHeader(t *topic.Topic, partition int32) record.RecordHeader {
	return record.RecordHeader{Key: []byte{}, Value: binary.BigEndian.AppendUint32(t.ID[:], uint32(partition))}
}

// ParseTarget decodes a delayed Kafka record's destination from the first header of its envelope.
func ParseTarget(h record.RecordHeader) (id topic.ID, partition int32, err error) {
	if len(h.Value) != targetLength {
		return id, 0, errors.New("the delayed record has an invalid destination header")
	}
	return topic.ID(h.Value), int32(binary.BigEndian.Uint32(h.Value[idLength:])), nil
}
