package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// An expired message behind an unexpired one is "buried". It normally stays until it reaches the
// head, which may never happen. With a deadline for erasure it is withdrawn from the middle of its
// queue instead (docs/internals/cleaning.md#erasure).

const (
	// buriedPasses is how many passes begin within the deadline. A pass spares messages that expired
	// since the previous one, because takes remove them more cheaply. A message is thus deleted within
	// a sixth of the deadline, which leaves the remaining time for the log's cleaner.
	buriedPasses = 12
	// buriedRetry bounds the pause after a pass that has failed for some queue.
	buriedRetry = expiryRetry * time.Millisecond
	// buriedRecordsMax bounds the requeue records that one transaction rewrites.
	buriedRecordsMax = 32
)

// BuriedExpirer removes expired messages that are not at the head of their queue. One node of a
// cluster runs it. Overdue may be called from any goroutine, and the other methods from one.
type BuriedExpirer struct {
	v        *View
	deadline time.Duration
	scans    map[logstore.Shard]scan // only of partitions with ready messages

	failingSince time.Time // zero if the last pass succeeded
	overdue      atomic.Pointer[error]
	passBegan    atomic.Pointer[time.Time] // nil between passes
}

// scan records which range of a partition has been read, so that a backlog is reread only when one
// of its messages has expired.
type scan struct {
	logstore.Range
	t   *topic.Topic // the version whose TTLs apply
	due int64        // the earliest deadline in the range, in Unix ms
}

// NewBuriedExpirer returns a BuriedExpirer for the deadline logstore.Options.EraseAfter.
func (v *View) NewBuriedExpirer(deadline time.Duration) *BuriedExpirer {
	return &BuriedExpirer{v: v, deadline: deadline}
}

// Reset forgets all passes. The caller resets the expirer while the node does not lead.
func (e *BuriedExpirer) Reset() {
	e.scans, e.failingSince = nil, time.Time{}
	e.overdue.Store(nil)
}

// Overdue returns the cause if failing or slow passes put the deadline at risk.
func (e *BuriedExpirer) Overdue() error {
	if began := e.passBegan.Load(); began != nil && e.v.now().Sub(*began) >= e.deadline/2 {
		return errors.New("removing the expired messages of queues takes more than half of that time")
	}
	if err := e.overdue.Load(); err != nil {
		return *err
	}
	return nil
}

// Round makes one pass over all queues, and returns the pause before the next.
func (e *BuriedExpirer) Round(ctx context.Context) (time.Duration, error) {
	began, period := e.v.now(), e.deadline/buriedPasses
	e.passBegan.Store(&began)
	defer e.passBegan.Store(nil)
	err := e.pass(ctx, began.Add(-period).UnixMilli())
	if err == nil {
		e.failingSince = time.Time{}
		e.overdue.Store(nil)
		return period, nil
	}
	if e.failingSince.IsZero() {
		e.failingSince = began
	} else if began.Sub(e.failingSince) >= e.deadline/2 {
		e.overdue.Store(&err)
	}
	return min(period, buriedRetry), err
}

func (e *BuriedExpirer) pass(ctx context.Context, cutoff int64) error {
	topics, failure := e.v.topics.All()
	old := e.scans
	e.scans = map[logstore.Shard]scan{}
	for _, t := range topics {
		if !t.IsQueue() || t.MovedTo != "" || !e.v.hasRecords(t) {
			continue
		}
		for part, sh := range t.Shards {
			if err := e.expireIn(ctx, t, part, old[sh], cutoff); err != nil && !isDeleted(err) {
				failure = cmp.Or(failure, fmt.Errorf("expiring messages of queue '%s' in vhost '%s': %w", t.Name, t.Namespace, err))
			}
		}
	}
	return failure
}

// expireIn removes a partition's ready messages that had expired by the cutoff. It reads without
// the taking lock, so that consumers wait only for the removals.
func (e *BuriedExpirer) expireIn(ctx context.Context, t *topic.Topic, part int, s scan, cutoff int64) error {
	v, sh := e.v, t.Shards[part]
	v.mu.Lock()
	q := v.queues[t.ID]
	v.mu.Unlock()
	h, err := v.headsOf(q, part, sh, newCursor(t.ID, part))
	if err != nil || h == noHeads {
		return err
	}
	from := min(h.requeuedAt, h.fresh)
	if from == noHead {
		from = max(h.requeuedAt, h.fresh)
	}
	if s.t != t || from < s.From || s.due <= cutoff {
		s = scan{logstore.Range{From: from, To: from}, t, never}
	}
	end, err := partition.End(v.store, sh)
	if s.To = max(s.To, from, v.store.Floor(sh)); err == nil && s.To < end {
		err = e.extend(ctx, &s, part, end, cutoff)
	}
	s.From = from
	if err == nil {
		e.scans[sh] = s
	}
	return err
}

// extend continues the scan up to an offset, and removes the messages that had expired by the
// cutoff. Records in the bucket are in no local file, so they are not downloaded.
func (e *BuriedExpirer) extend(ctx context.Context, s *scan, part int, end, cutoff int64) error {
	r, err := rulesOf(s.t, e.v.requeue)
	if err != nil || r.stream {
		return err
	}
	f := e.v.finders.Get().(*finder)
	defer e.v.recycle(f)
	f.reader.HeadersOnly = true
	var expired []int64
	for s.To < end {
		items, err := f.from(e.v.store, s.t.Shards[part], s.To, foundMax)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if header, isAbsent := f.reader.Absent(); len(items) == 0 && isAbsent {
			s.To = header.BaseOffset() + int64(header.LastOffsetDelta()) + 1
		} else if len(items) == 0 {
			break
		}
		for i := range items {
			deadline := r.deadline(part, &items[i])
			if deadline <= cutoff {
				expired = append(expired, items[i].offset)
			}
			s.To, s.due = items[i].offset+1, min(s.due, deadline)
		}
		if len(expired) >= takeMax {
			if err := e.v.expireAt(ctx, s.t, part, expired); err != nil {
				return err
			}
			expired = expired[:0]
		}
	}
	return e.v.expireAt(ctx, s.t, part, expired)
}

// expireAt removes the messages at ascending offsets, if they are ready and have expired.
func (v *View) expireAt(ctx context.Context, t *topic.Topic, part int, offsets []int64) error {
	for len(offsets) > 0 {
		q, err := v.lockQueue(ctx, t)
		if err != nil {
			return err
		}
		n, err := q.expireSome(ctx, part, offsets[:min(len(offsets), takeMax)])
		q.taking.unlock()
		if errors.Is(err, logstore.ErrConflict) {
			n, err = 0, v.awaitLatest(ctx)
		}
		if err != nil {
			return q.goneOr(err)
		}
		offsets = offsets[n:]
	}
	return nil
}

// expireSome is one transaction of expireAt, and returns how many offsets it has processed. The
// caller holds the taking lock.
func (q *Queue) expireSome(ctx context.Context, part int, offsets []int64) (n int, err error) {
	ready, err := q.readySpans(part, logstore.Range{From: offsets[0], To: offsets[len(offsets)-1] + 1})
	if err != nil {
		return 0, err
	}
	var d deaths
	defer d.reset()
	w, now := withdrawal{}, q.v.now().UnixMilli()
	for ; n < len(offsets) && len(w) < buriedRecordsMax; n++ {
		offset := offsets[n]
		i := slices.IndexFunc(ready, func(sp readySpan) bool { return offset < sp.End })
		if i < 0 || offset < ready[i].First {
			continue
		}
		ready = ready[i:]
		it, err := d.open(q.v).finder.find(q.v.store, q.parts[part].shard, offset)
		if err != nil {
			return 0, err
		}
		if it == nil || q.rules().deadline(part, it) > now {
			continue
		}
		it.countFrom(q, &ready[0].Span)
		if q.isInGrace(part, it, graceAll, now) {
			continue
		}
		if err := d.add(ctx, q, part, it, message.Expired); errors.Is(err, errTxnFull) {
			break
		} else if err != nil {
			return 0, err
		}
		w[ready[0].of] = append(w[ready[0].of], offset)
	}
	if len(w) == 0 {
		return n, nil
	}
	var deadLetters logstore.Txn
	if err := d.addTo(ctx, &deadLetters); err != nil {
		return 0, err
	}
	if err = q.withdraw(ctx, part, w, deadLetters.Do, deadLetters.If...); err == nil {
		d.committed()
	} else if d.mustRepeat(err) {
		err = logstore.ErrConflict
	}
	return n, err
}
