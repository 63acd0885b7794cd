package queue

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// The metrics count a message as ended when it is settled, even if its record is retained.

func (q *Queue) end(why topic.Reason, how topic.EndOutcome, n int64) {
	if isShare(q.t) {
		q.v.topics.End(why, how, n)
		if why == topic.EndDeliveryLimit && how == topic.Dropped {
			q.reportDropped(n)
		}
	} else {
		q.t.End(why, how, n)
	}
}

// CountUnstored counts published messages that were not stored in any topic.
func (v *View) CountUnstored(why topic.Reason, how topic.EndOutcome, n int64) {
	v.topics.End(why, how, n)
}

// countBefore returns how many messages lie between a queue's cursors and higher offsets. The group
// of a moved queue has acknowledged them. After an error, the count may be too low.
func (v *View) countBefore(t *topic.Topic, offsets []int64) (n int64) {
	cursors, _ := v.readCursors(t)
	for part, c := range cursors {
		if c.at < offsets[part] {
			passed, _ := v.counter.Between(v.store, t.Shards[part], c.at, offsets[part], partition.Near)
			n += passed
		}
	}
	return n
}

// CountUnended returns how many of a queue's messages are ready, held, parked or wait for a retry.
// The catalog calls it before a deletion, which must not fail, so errors only lower the count.
func (v *View) CountUnended(ctx context.Context, t *topic.Topic) (n int64) {
	n = -v.autoAcks.countStored(t.ID)
	backlog := make([]partitionBacklog, len(t.Shards))
	if t.MayHoldSettled() && v.hasRecords(t) {
		all, err := v.unsettled(ctx, t)
		if err != nil {
			return 0
		}
		backlog = all[t.ID]
	}
	for part, sh := range t.Shards {
		o, _ := v.outstandingFrom(sh, backlog[part].cursor, partReady|partBlocked, partition.Near)
		n += o.ready + o.blocked - o.open
		for _, r := range backlog[part].below {
			live, _ := v.store.LiveBetween(sh, r.From, r.To)
			n += live
		}
	}
	return max(n, 0) + v.deadLetters.countParked(t)
}
