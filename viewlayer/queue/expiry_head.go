package queue

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// As in RabbitMQ, messages expire at the head of their queue. A partition has two heads: its lowest
// requeued message, and the first message at or after its cursor.

// noHead is the offset of a head when no message waits there.
const noHead = -1

// heads are the offsets at which a partition's waiting messages begin.
type heads struct{ requeuedAt, fresh int64 }

var noHeads = heads{noHead, noHead}

// headsOf returns a partition's heads without reading from the disk. q is nil for a queue that is
// not in memory; such a queue has no requeued messages.
func (v *View) headsOf(q *Queue, part int, sh logstore.Shard, c cursor) (heads, error) {
	h := noHeads
	first, next, err := partition.Bounds(v.store, sh)
	if err != nil || first >= next {
		return h, err
	}
	if err := c.read(v.store); err != nil {
		return h, err
	}
	fresh, err := v.store.NextLive(sh, c.at) // an abort may have deleted records after the cursor
	if err != nil {
		return h, err
	}
	if fresh < next {
		h.fresh = fresh
	}
	if q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		if set := q.requeuedTo(part); !set.isEmpty() {
			h.requeuedAt = set.heap[0].spans[0].First
		}
	}
	return h, nil
}

// nextExpiry is the earlier deadline of a partition's two heads. It holds until a head moves.
type nextExpiry struct {
	heads heads
	due   int64 // Unix ms
}

// refreshNextExpiry updates a partition's nextExpiry. The caller holds the taking lock.
func (q *Queue) refreshNextExpiry(part int) error {
	p := &q.parts[part]
	h, err := q.v.headsOf(q, part, p.shard, p.cursor)
	if err != nil || h == p.nextExpiry.heads {
		return err
	}
	o := nextExpiry{h, never}
	for _, offset := range [...]int64{h.requeuedAt, h.fresh} {
		if offset == noHead {
			continue
		}
		deadline, found, err := q.deadlineAt(part, offset)
		if err != nil {
			return fmt.Errorf("reading queue '%s': %w", q.t.Name, err)
		}
		if !found && offset == h.fresh { // only markers follow; make sure that the next message is noticed
			o.heads.fresh = noHead
		}
		o.due = min(o.due, deadline)
	}
	p.nextExpiry = o
	return nil
}

// deadlineAt returns the deadline of the first message at or after an offset.
func (q *Queue) deadlineAt(part int, offset int64) (deadline int64, found bool, err error) {
	if t := &q.taker; t.part == part && len(t.ahead) > 0 && t.ahead[0].offset == offset {
		return q.rules().deadline(part, &t.ahead[0]), true, nil
	}
	f := q.v.finders.Get().(*finder)
	defer q.v.recycle(f)
	items, err := f.from(q.v.store, q.parts[part].shard, offset, 1)
	if len(items) == 0 {
		return never, false, err
	}
	return q.rules().deadline(part, &items[0]), true, nil
}

// expireHeads removes the messages at the heads of all partitions that have expired or exceed the
// length limit, and updates each partition's nextExpiry. The caller holds the taking lock.
func (q *Queue) expireHeads(ctx context.Context) error {
	if t := q.Topic(); t.MovedTo != "" { // only the group advances a moved queue
		return q.goneOr(q.v.moves.followGroup(ctx, t))
	}
	if err := q.trim(ctx); err != nil {
		return err
	}
	return q.removeExpired(ctx)
}

func (q *Queue) removeExpired(ctx context.Context) error {
	now := q.v.now().UnixMilli()
	var remote partition.RemoteReads
	for part := range q.parts {
		err := q.refreshNextExpiry(part)
		if err == nil && now >= q.parts[part].nextExpiry.due {
			err = q.takeDead(ctx, part, demand{asOf: now})
		}
		if err != nil && !remote.Skips(err) {
			return q.goneOr(err)
		}
	}
	return remote.Err
}

// expireBeforeCount keeps expired messages out of a count. A failure is only logged, so that a
// queue with a damaged record can still be counted, purged and deleted. Messages that are only in
// the bucket are not expired here.
func (q *Queue) expireBeforeCount(ctx context.Context) {
	if err := q.expireHeads(ctx); err != nil && !isDeleted(err) && !partition.IsRemote(err) {
		q.v.log.Warnf("the count of queue '%s' in vhost '%s' may include expired messages: %v", q.t.Name, q.t.Namespace, err)
	}
}

// takeDead removes expired and over-limit messages from both heads of a partition, using takes that
// deliver nothing.
func (q *Queue) takeDead(ctx context.Context, part int, d demand) error {
	t := &q.taker
	q.mu.Lock()
	local := int64(len(q.consumers))
	q.mu.Unlock()
	if local > 0 {
		d.grace = graceLocal
	} else {
		defer func() { *t = taker{} }() // free the read-ahead of a queue without consumers
	}
	if q.v.clustered && q.Consumers() > local && q.hasConsumersElsewhere() { // a leaving one is still counted
		d.grace = graceAll
	}
	t.grants = t.grants[:0]
	if t.part != part {
		q.saveReadAhead()
	}
	if _, err := q.takeRequeued(ctx, part, d); err != nil {
		return err
	}
	if _, err := q.takeFresh(ctx, part, d); err != nil {
		return err
	}
	return q.refreshNextExpiry(part)
}
