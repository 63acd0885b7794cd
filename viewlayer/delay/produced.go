package delay

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The envelope of a Kafka record is the record with one more header in front. That header has no
// name, and its value is the topic's id and the partition as a big-endian uint32.
const (
	idLength     = len(topic.ID{})
	targetLength = idLength + 4
)

// SplitMax bounds the decompressed bytes of a batch with delayed records. The envelopes of the
// smallest records are less than three times as large, and so fit into one transaction.
const SplitMax = 16 << 20

// Split returns the operations that store a Kafka producer's valid batch: its records with a
// message.HeaderDelay in the inbox, and the others in their partition. The error of a batch that is
// too large matches record.ErrTooLarge.
func Split(b record.Batch, t *topic.Topic, partition int32, inbox logstore.Shard, nowMillis int64) ([]logstore.Op, error) {
	prompt, delayed := record.NewBuilder(), record.NewBuilder()
	prompt.SetLogAppendTime(b.LogAppendTime())
	prompt.SetCodec(b.Codec())
	headers := []record.RecordHeader{{Key: []byte{}, Value: binary.BigEndian.AppendUint32(t.ID[:], uint32(partition))}}
	var negated []byte
	it := b.Iter(&record.Scratch{Limit: SplitMax})
	for it.Next() {
		rec := it.Record()
		headers = appendHeaders(headers[:1], rec)
		ms := message.DelayOf(rec)
		if ms == 0 {
			prompt.Append(it.Timestamp(), rec.Key, rec.Value, headers[1:])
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
		return nil, it.Err()
	}
	ops, err := appendBuilt(nil, inbox, delayed)
	if err != nil {
		return nil, err
	}
	return appendBuilt(ops, t.Shards[partition], prompt)
}

func appendBuilt(ops []logstore.Op, sh logstore.Shard, b *record.Builder) ([]logstore.Op, error) {
	if b.Len() == 0 {
		return ops, nil
	}
	batch, err := b.Build()
	return append(ops, logstore.AppendBatch(sh, batch)), err
}

// openProduced gathers the Kafka record of an envelope, and reports whether its topic still exists.
func (st *step) openProduced(envelope record.Record, now int64) (exists bool, err error) {
	st.headers = appendHeaders(st.headers[:0], envelope)
	target := st.headers[0].Value
	if len(target) != targetLength {
		return false, errors.New("its envelope names no partition")
	}
	t, err := st.opts.Topics.FindID(topic.ID(target))
	if _, deleted := errors.AsType[*topic.UnknownIDError](err); deleted {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	sh, exists := t.Partition(int32(binary.BigEndian.Uint32(target[idLength:])))
	if exists {
		st.messages.AddRecord(sh, now, envelope.Key, envelope.Value, st.headers[1:])
	}
	return exists, nil
}
