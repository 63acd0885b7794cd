package queue

import (
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// owed counts the messages that a queue has yet to hand to somebody. Markers and aborted records
// are in no part. As in RabbitMQ, neither are the messages that consumers hold; survey.go finds
// those (docs/decisions/0110-three-questions.md).
type owed struct {
	ready    int64 // of a moved queue: the group's lag
	retrying int64 // wait for a delayed retry
	parked   int64 // dead letters that wait for a target
	blocked  int64 // lie in or behind an open Kafka transaction
	unread   int64 // settled under until-read, and a reader has not passed them

	// noneCame holds while no record has been appended. It is empty if there are too many partitions.
	noneCame []logstore.Condition
}

// owed returns what the queue owes. Under until-read it asks all readers.
func (q *Queue) owed() (o owed, err error) {
	v, t := q.v, q.latestRules().topic
	cursors, err := v.readCursors(t)
	if err != nil {
		return o, err
	}
	for part, sh := range t.Shards {
		next, err := v.store.Next(sh)
		if err != nil {
			return o, q.goneOr(err)
		}
		if len(t.Shards) <= logstore.MaxConditions/2 {
			o.noneCame = append(o.noneCame, logstore.NextIs(sh, next))
		}
		end, err := partition.CountedEnd(v.store, sh)
		if err != nil {
			return o, q.goneOr(err)
		}
		blocked, _ := v.store.LiveBetween(sh, max(end, cursors[part].at), maxOffset)
		o.blocked += blocked
	}
	// The parts are counted in the order in which messages pass through them. Counting the ready
	// ones parks those that have expired.
	o.retrying = q.Delayed()
	if o.ready, err = q.undelivered(); err != nil {
		return o, err
	}
	o.parked = v.countParked(t)
	o.unread, err = v.countUnread(t)
	return o, q.goneOr(err)
}

// countUnread counts the messages below the cursors that the slowest reader of an until-read topic
// has not passed.
func (v *View) countUnread(t *topic.Topic) (n int64, err error) {
	if t.Unmoved().AckPolicy != topic.UntilRead {
		return 0, nil
	}
	cursors, err := v.readCursors(t)
	if err != nil {
		return 0, err
	}
	lowest := positions(cursors)
	for _, readers := range v.readers {
		err := readers([]*topic.Topic{t}, func(_ *topic.Topic, part int, offset int64) { lowest[part] = min(lowest[part], offset) })
		if err != nil {
			return 0, err
		}
	}
	for part, sh := range t.Shards {
		unread, err := partition.Count(v.store, sh, lowest[part], cursors[part].at)
		if err != nil {
			return 0, err
		}
		n += unread
	}
	return n, nil
}

func (o owed) some() bool { return o.ready > 0 || o.others() != "" }

// others names messages that the queue's count of ready ones does not show, or returns "".
func (o owed) others() string {
	switch {
	case o.blocked > 0:
		return fmt.Sprintf("%d in or behind an open Kafka transaction", o.blocked)
	case o.retrying > 0:
		return fmt.Sprintf("%d waiting for a delayed retry", o.retrying)
	case o.parked > 0:
		return fmt.Sprintf("%d waiting for the dead-letter exchange", o.parked)
	case o.unread > 0:
		return fmt.Sprintf("%d not yet read by Kafka groups or MQTT sessions", o.unread)
	}
	return ""
}
