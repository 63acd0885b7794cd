package kafka

import (
	"hash/maphash"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/producer"
)

// retries are the batches of idempotent producers that failed on one connection and that the
// client will send again. A partition accepts any sequence from a producer that it does not know,
// so a batch in flight behind a failed one would be stored first, and the retry would then be
// refused as out of order, or never sent: librdkafka takes the later answer for both. The goroutine
// that commits the connection's writes owns the retries.
type retries struct {
	due   map[retryKey]retry
	seed  maphash.Seed
	until time.Time // when all retries are forgotten
	// isIncomplete says that a failure has found no room, so any producer may owe its first batch.
	isIncomplete bool
}

// retry is the lowest sequence that has failed in a producer's latest epoch. librdkafka may begin
// a new epoch after each failure.
type retry struct {
	epoch    int16
	sequence int32
}

// retryKey names a producer's sequences in a partition, which need not exist.
type retryKey struct {
	topic     uint64 // a hash, because the name in a request can be of any length
	producer  int64
	partition int32
}

const (
	// retryWait outlasts the batches in flight behind a failed one. It is well below the clients'
	// delivery timeouts, so a client that has dropped the failed batch loses no further one.
	retryWait = 10 * time.Second
	// retriesMax bounds a connection's retries to some 200 KiB.
	retriesMax = 4096
)

func (r *retries) key(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch) retryKey {
	name := maphash.String(r.seed, rt.Topic) ^ maphash.Bytes(r.seed, rt.TopicID[:])
	return retryKey{name, b.ProducerID(), partition}
}

// expire forgets the retries if no batch has failed for retryWait.
func (r *retries) expire(now time.Time) {
	if now.After(r.until) {
		r.due, r.isIncomplete = nil, false
	}
}

// before returns the sequence of a failed batch that must be stored before b.
func (r *retries) before(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch) (sequence int32, ok bool) {
	if r.due == nil {
		return 0, false
	}
	if failed, ok := r.due[r.key(rt, partition, b)]; ok && failed.epoch == b.ProducerEpoch() {
		return failed.sequence, producer.SequenceAfter(b.BaseSequence(), failed.sequence)
	}
	return 0, r.isIncomplete && b.BaseSequence() != 0
}

// note records the outcome of each batch of a request.
func (r *retries) note(req *kmsg.ProduceRequest, resp *kmsg.ProduceResponse, now func() time.Time) {
	for i := range req.Topics {
		rt := &req.Topics[i]
		for j := range rt.Partitions {
			rp, code := &rt.Partitions[j], resp.Topics[i].Partitions[j].ErrorCode
			if code == codeNone && len(r.due) == 0 {
				continue
			}
			b, _, err := record.ParseTrusted(rp.Records)
			switch {
			case err != nil || b.ProducerID() < 0:
			case code == codeNone:
				delete(r.due, r.key(rt, rp.Partition, b))
			case isRetried(code, b):
				r.add(rt, rp.Partition, b, now())
			}
		}
	}
}

func (r *retries) add(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch, now time.Time) {
	if r.due == nil {
		r.due, r.seed = map[retryKey]retry{}, maphash.MakeSeed()
	}
	r.until = now.Add(retryWait)
	key := r.key(rt, partition, b)
	_, isKnown := r.due[key]
	switch _, isBehind := r.before(rt, partition, b); {
	case isBehind:
	case isKnown || len(r.due) < retriesMax:
		r.due[key] = retry{b.ProducerEpoch(), b.BaseSequence()}
	default:
		r.isIncomplete = true
	}
}

// isRetried reports whether clients send the batch's sequence again after this error.
func isRetried(code int16, b record.Batch) bool {
	switch code {
	case codeCorruptMessage, codeUnknownTopicOrPartition, codeUnknownTopicID, codeNotLeaderOrFollower,
		codeRequestTimedOut, codeNotEnoughReplicas, codeKafkaStorageError:
		return true
	}
	return code == codeMessageTooLarge && b.Count() > 1 // the Java client splits the batch
}
