package kafka

import (
	"errors"
	"hash/maphash"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/producer"
)

// retries tracks the idempotent batches that failed on one connection and that the client will
// resend. A batch in flight behind a failed one gets errOvertakes. Otherwise, if the partition does
// not know the producer, the later batch would be stored first. The retry would then be rejected as
// out of order, or never be sent, because librdkafka applies the later response to both. The
// goroutine that commits the connection's writes owns this state.
type retries struct {
	due  map[retryKey]retry
	seed maphash.Seed
	// until is when all retries expire. It stays zero until a batch has arrived behind the last
	// failure, because a node may stall for any time before it reads that batch.
	until time.Time
	// isIncomplete means that a failure could not be recorded for lack of space, so any producer may
	// still have to resend its first batch.
	isIncomplete bool
}

// errOvertakes has a code after which clients send the same batch again. After
// OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka resends all unconfirmed batches under a new epoch, and a
// batch that was stored although it timed out would be stored twice.
var errOvertakes = batchErrorf(codeNotEnoughReplicas, "an earlier batch of the producer has failed, and must be sent again first")

// retry is the lowest sequence that has failed in a producer's latest epoch. librdkafka may begin
// a new epoch after each failure.
type retry struct {
	epoch    int16
	sequence int32
}

// retryKey identifies a producer's sequence numbers in a partition, which need not exist.
type retryKey struct {
	topic     uint64 // a hash, because the name in a request can be of any length
	producer  int64
	partition int32
}

const (
	// retryWait outlasts the batches in flight behind a failed one. It is well below the clients'
	// delivery timeouts, so a client that has dropped the failed batch loses no further batch.
	retryWait = 10 * time.Second
	// retriesMax bounds a connection's retries to about 200 KiB.
	retriesMax = 4096
)

func (r *retries) key(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch) retryKey {
	name := maphash.String(r.seed, rt.Topic) ^ maphash.Bytes(r.seed, rt.TopicID[:])
	return retryKey{name, b.ProducerID(), partition}
}

// expire forgets the retries if the client has had retryWait to send them.
func (r *retries) expire(now time.Time) {
	if !r.until.IsZero() && now.After(r.until) {
		*r = retries{}
	}
}

// isBehind reports whether a failed batch must be stored before b.
func (r *retries) isBehind(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch) bool {
	if r.due == nil {
		return false
	}
	if failed, ok := r.due[r.key(rt, partition, b)]; ok && failed.epoch == b.ProducerEpoch() {
		return producer.SequenceAfter(b.BaseSequence(), failed.sequence)
	}
	return r.isIncomplete && b.BaseSequence() != 0
}

// note records the outcome of each batch of a request.
func (r *retries) note(request checkedProduce, now func() time.Time) {
	parts := request.parts
	for i := range request.req.Topics {
		rt := &request.req.Topics[i]
		for j := range rt.Partitions {
			rp, out, overtakes := &rt.Partitions[j], &request.resp.Topics[i].Partitions[j], false
			if len(parts) > 0 && parts[0].out == out {
				overtakes, parts = errors.Is(parts[0].Err, errOvertakes), parts[1:]
			}
			if overtakes && r.until.IsZero() {
				r.until = now().Add(retryWait)
			}
			if overtakes || out.ErrorCode == codeNone && len(r.due) == 0 {
				continue
			}
			b, _, err := record.ParseTrusted(rp.Records)
			switch {
			case err != nil || b.ProducerID() < 0:
			case out.ErrorCode == codeNone:
				delete(r.due, r.key(rt, rp.Partition, b))
			case isRetried(out.ErrorCode, b):
				r.add(rt, rp.Partition, b)
			}
		}
	}
}

func (r *retries) add(rt *kmsg.ProduceRequestTopic, partition int32, b record.Batch) {
	if r.due == nil {
		r.due, r.seed = map[retryKey]retry{}, maphash.MakeSeed()
	}
	r.until = time.Time{}
	key := r.key(rt, partition, b)
	_, isKnown := r.due[key]
	switch {
	case r.isBehind(rt, partition, b):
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
