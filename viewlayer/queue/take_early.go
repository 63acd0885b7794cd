package queue

import (
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// On a single node, a take can deliver the records of logstore.Txn.Early before their fsync. The
// cursor and the claim follow those records in the log, so a power loss undoes them together.
//
// The cursor can therefore be beyond Store.Bounds. Whatever reads a message below the cursor must
// read unsynced records, or the message would seem deleted. Whatever gives the cursor to a reader
// outside the log must wait for the fsync first.

func (q *Queue) takesEarly() bool {
	scope := q.v.store.EarlyDelivery()
	if scope == logstore.EarlyNone || isShare(q.t) {
		return false
	}
	// Kafka consumers wait for the fsync, by which time an ack would have deleted nearly every record.
	if t := q.Topic(); !t.IsQueue() || t.HasKafkaReader() {
		return false
	}
	// Quorum queues always wait, as in RabbitMQ. With priorities, a transient message would overtake
	// a more urgent persistent one.
	return !q.rules().counted && (scope == logstore.EarlyAll || q.byPriority == nil)
}

// takeBounds is like partition.Bounds, but includes the unsynced records that a take can read.
func (q *Queue) takeBounds(sh logstore.Shard) (first, end int64, err error) {
	first, end, err = partition.Bounds(q.v.store, sh)
	if err == nil && q.takesEarly() {
		end, err = partition.UnsyncedEnd(q.v.store, sh)
	}
	return first, end, err
}
