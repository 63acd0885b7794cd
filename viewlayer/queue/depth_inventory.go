package queue

import (
	"context"
	"math"
	"slices"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/queue/internal/claims"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Description is a queue's configuration and cluster-wide state.
type Description struct {
	Type          string // classic, quorum or stream; a topic that AMQP did not declare is a stream
	Arguments     message.Table
	DeliveryLimit int64 // negative: none
	Ready         int64
	Delayed       int64 // messages that wait for a retry
	Consumers     int64
	Appended      int64 // the records that the topic has ever received
}

// ArgumentsOf returns the arguments that a queue was declared with.
func ArgumentsOf(t *topic.Topic) (message.Table, error) { return argumentsOf(t) }

// Describe returns the state of a queue, also of an exclusive one. It does not count as a use of
// the queue. The error may be a *GoneError.
func (v *View) Describe(t *topic.Topic) (d Description, err error) {
	if d, err = v.describeRules(t); err != nil {
		return d, err
	}
	isEmpty := true
	for _, sh := range t.Shards {
		first, next, err := v.store.Bounds(sh)
		if err != nil {
			return d, &GoneError{t.Namespace, t.Name}
		}
		d.Appended, isEmpty = d.Appended+next-partition.Skipped(v.store, sh, 0, next), isEmpty && first == next
	}
	if isEmpty {
		return d, nil // a list of many idle queues must not load each of them
	}
	q, err := v.queue(t)
	if err != nil {
		return d, err
	}
	d.Delayed = q.Delayed()
	d.Ready, err = q.countReady(partition.AtHand)
	return d, err
}

// DescribeBy is like Describe, but takes the counts from a Census. It neither writes nor waits for
// a write.
func (v *View) DescribeBy(c *Census, t *topic.Topic) (Description, error) {
	d, err := v.describeRules(t)
	depth := c.Of(t)
	d.Ready, d.Delayed, d.Appended = depth.Ready, depth.Delayed, depth.Appended
	return d, err
}

func (v *View) describeRules(t *topic.Topic) (d Description, err error) {
	r, err := rulesOf(t, v.requeue)
	if err != nil {
		return d, err
	}
	d = Description{Type: "classic", DeliveryLimit: r.limit, Consumers: v.countConsumers(t.ID)}
	if r.counted {
		d.Type = "quorum"
	} else if r.stream || isPlainTopic(t) {
		d.Type = typeStream
	}
	d.Arguments, err = argumentsOf(t)
	return d, err
}

// HasOpenTransaction reports whether an open Kafka transaction holds up a partition of a topic. The
// counts of ready messages end where it begins. No record is read.
func (v *View) HasOpenTransaction(t *topic.Topic) bool {
	return slices.ContainsFunc(t.Shards, func(sh logstore.Shard) bool { return partition.Held(v.store, sh) != math.MaxInt64 })
}

// Unacknowledged counts the messages that consumers hold, for all queues and on all nodes. It reads
// the live records of the index topic once.
func (v *View) Unacknowledged(ctx context.Context) (map[topic.ID]int64, error) {
	held, _, err := v.countClaimed(ctx)
	return held, err
}

// countClaimed is Unacknowledged, and also counts the messages that no-ack consumers have received
// and whose records are not deleted yet.
func (v *View) countClaimed(ctx context.Context) (held, noAck map[topic.ID]int64, err error) {
	err = v.atSnapshot(ctx, func(m *snapshot) error {
		held, noAck = map[topic.ID]int64{}, map[topic.ID]int64{}
		return m.eachEntry(ctx, func(r indexRecord) error {
			if r.Kind != claims.KindClaim {
				return nil
			}
			if t, err := v.topics.FindID(r.queue); err == nil { // a deleted queue's claims are removed shortly after it
				if sh, known := t.Partition(int32(r.Partition)); known {
					live, _ := v.countLive(sh, r.spans)
					if r.Holder == noAckHolder {
						noAck[r.queue] += live
					} else {
						held[r.queue] += live
					}
				}
			}
			return nil
		})
	})
	return held, noAck, err
}

// Check validates a declaration as Declare does, but without looking at existing queues.
func (v *View) Check(d Declaration) error {
	s, err := v.specOf(d)
	if err == nil {
		_, err = topic.ParseConfig(s.Config)
	}
	if err == nil {
		err = v.checkBucket(&s)
	}
	return err
}
