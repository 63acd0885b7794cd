package delay

import (
	"errors"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Waiting is a delayed message. It is valid only during its visit.
type Waiting struct {
	Due       int64 // Unix ms
	Floor     int64 // no message that is visited later is due before this time
	Bytes     int
	Namespace string // empty if the message is damaged, or its topic was deleted

	// For an AMQP message, these are the delayed exchange and the routing key.
	Exchange, RoutingKey string
	// Topic is the destination of a Kafka record, or of an AMQP message that names it, or nil.
	Topic *topic.Topic

	target   topic.ID // the topic that a Kafka record names, even if it was deleted
	envelope record.Record
	message  message.Published
}

// Record returns a copy of the message, as a topic would store it.
func (w *Waiting) Record() (rec record.Record, err error) {
	b := record.NewBuilder()
	if w.Topic != nil && publish.IsRecordEnvelope(w.envelope) {
		b.Append(w.Due, w.envelope.Key, w.envelope.Value, w.envelope.AppendHeaders(nil)[1:])
	} else if err := new(message.Converter).AppendAMQP(b, w.Due, &w.message); err != nil {
		return rec, err
	}
	batch, err := b.Build()
	if err != nil {
		return rec, err
	}
	it := batch.Iter(nil)
	it.Next()
	return it.Record(), it.Err()
}

// EachWaiting visits the delayed messages of all namespaces, until visit returns false. It goes
// through the buckets in order, and skips those that end before fromMillis. A message that the
// scheduler moves meanwhile may be missed, or visited twice.
func EachWaiting(topics *topic.Catalog, fromMillis int64, visit func(*Waiting) bool) error {
	s := topics.Store()
	inbox, exists := publish.FindInbox(s)
	if !exists {
		return nil
	}
	l := lister{topics: topics, visit: visit}
	err := l.visitShard(inbox, 0)
	for _, sh := range heldShards(s) {
		if err == nil {
			err = l.visitShard(sh, 0)
		}
	}
	var b, next bucket
	if err == nil {
		next, err = nextBucket(s, 0)
	}
	for err == nil && next.start != never {
		b = next
		if next, err = nextBucket(s, b.start+1); err == nil && next.start > dueTick(fromMillis) {
			err = l.visitShard(b.shard, int64(b.start-1)*tickMillis)
		}
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

var errEnough = errors.New("no more messages are wanted")

type lister struct {
	topics *topic.Catalog
	visit  func(*Waiting) bool
	buffer logstore.Buffer
}

func (l *lister) visitShard(sh logstore.Shard, floor int64) error {
	for from := int64(0); ; {
		chunk, more, err := l.topics.Store().ReadFrom(sh, from, readBytes, &l.buffer)
		if errtype.Is[*logstore.UnknownShardError](err) {
			return nil // the bucket has just been emptied
		} else if err != nil || !more {
			return err
		}
		for _, batch := range chunk.Batches {
			it := batch.Iter(nil)
			for it.Next() {
				if it.Offset() >= from && !l.visit(l.open(it.Record(), it.Timestamp(), floor)) {
					return errEnough
				}
			}
			if it.Err() != nil {
				return it.Err()
			}
		}
		from = chunk.Next
	}
}

func (l *lister) open(envelope record.Record, due, floor int64) *Waiting {
	w := &Waiting{Due: due, Floor: floor, Bytes: len(envelope.Key) + len(envelope.Value), envelope: envelope}
	if !publish.IsRecordEnvelope(envelope) {
		if e, err := publish.OpenEnvelope(envelope); err == nil {
			w.Namespace, w.Exchange, w.RoutingKey, w.message = string(e.Namespace), string(e.Exchange), string(e.Message.RoutingKey), e.Message
			if w.Exchange == "" {
				if w.Topic, err = l.topics.Find(w.Namespace, w.RoutingKey); err != nil {
					w.Namespace = ""
				}
			}
		}
	} else if id, _, err := publish.ParseTarget(envelope.AppendHeaders(nil)[0]); err == nil {
		w.target = id
		if t, err := l.topics.FindID(id); err == nil {
			w.Namespace, w.Topic = t.Namespace, t
		}
	}
	return w
}
