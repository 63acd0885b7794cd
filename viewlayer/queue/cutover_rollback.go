package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A rollback copies the records that the group has not committed into the queue. Each chunk
// advances the group's offsets in the same transaction, so a rollback can stop at any point. The
// last chunk is read while a fence blocks publishers, and its transaction ends the cutover.

// A rollback reads chunkBytes per transaction, and at most chunkReadBytes per read.
const chunkBytes, chunkReadBytes = 4 << 20, 256 << 10

// recordFraming is added to the size of each record, so that a chunk of empty ones is bounded too.
const recordFraming = 64

const (
	errChunkFull  = waitReason("more records remain to be copied")
	errQueueFull  = waitReason("it needs more consumers or a higher limit: a rollback fills a queue only to half of its length limit")
	errOpenRecord = waitReason("an open Kafka transaction holds up the remaining records")
)

// rollback holds the state of one RollBack call.
type rollback struct {
	Cutover
	q        *Queue
	done     Moved
	reported unroutedReport // the report of the committed chunks
}

// RollBack ends a cutover, durably: the queue gets the records that the group has not committed,
// and all new messages. After an error the call can be repeated, or the group can continue with the
// records that were not copied. The errors are those of MoveToGroup.
func (q *Queue) RollBack(ctx context.Context, request Cutover) (Moved, error) {
	r := rollback{Cutover: request, q: q}
	reason, err := q.retryMove(ctx, r.Move, func() error { return r.step(ctx) })
	if reason != nil {
		err = q.refuseMove(fmt.Sprintf("is still cut over, because after %v %v; repeat the command to continue", r.Timeout, reason))
	}
	if err != nil && r.done.Copied > 0 {
		err = fmt.Errorf("%w (%d records were copied to the queue, and the group's offsets are past them)", err, r.done.Copied)
	}
	if err != nil && r.done.Skipped > 0 {
		err = fmt.Errorf("%w (%s)", err, strings.Join(r.reported.warnings(), "; "))
	}
	r.done.Warnings = append(r.done.Warnings, r.reported.warnings()...)
	return r.done, err
}

// step copies one chunk, and ends the cutover if that chunk has reached the ends of the topics.
func (r *rollback) step(ctx context.Context) error {
	v := r.q.v
	if err := v.moves.copying.lock(ctx, v); err != nil {
		return err
	}
	defer v.moves.copying.unlock()
	c, err := r.newChunk(ctx)
	if err != nil {
		return err
	}
	stopped := c.read(ctx)
	if stopped != nil && !errtype.Is[waitReason](stopped) {
		return stopped
	}
	if r.DryRun {
		return nil
	}
	if err := c.commit(ctx); err != nil {
		return err
	}
	if errors.Is(stopped, errOpenRecord) { // publishers must not wait for a last chunk that is too large
		if c, stopped = r.newLastChunk(ctx); stopped == nil {
			stopped = c.read(ctx)
		}
		if errors.Is(stopped, errChunkFull) {
			return errOpenRecord
		}
	}
	if stopped != nil {
		return stopped
	}
	return r.finish(ctx)
}

func (r *rollback) finish(ctx context.Context) error {
	c, err := r.newLastChunk(ctx)
	if err != nil {
		return err
	}
	v := r.q.v
	err = c.queues.fenced(ctx, &c.txn, &r.done, func() error {
		if settled, _ := v.poll(ctx, cutover.FenceTimeout/2, c.hasNoEndingTransaction); !settled {
			return errOpenRecord
		}
		if err := c.read(ctx); err != nil {
			return err
		}
		for _, each := range c.queues {
			c.txn.Do = append(c.txn.Do, cutoverOf(each.topic).End(each.state, nil)...)
		}
		return c.commit(ctx)
	})
	if err != nil {
		return err
	}
	for _, t := range c.queues.topics() {
		v.logf("queue '%s' in vhost '%s' is moved back from group '%s', with %d unread records", t.Name, t.Namespace, r.Group, r.done.Copied)
	}
	return nil
}

type chunk struct {
	*rollback
	queues cutQueues
	topics []*topic.Topic
	txn    logstore.Txn
	isLast bool
	marks  map[topic.ID]string // set for the last chunk, before it reads

	targets  []copyTarget // one for each queue
	messages publish.WriteBatch
	dedupIDs int
	bytes    int

	skipped      int64
	report       unroutedReport // including the earlier chunks
	changedRoute string         // a route that has changed since the cutover, or ""
}

// copyTarget is a queue into which a chunk copies records.
type copyTarget struct {
	queue    *topic.Topic
	reroute  rerouter
	capacity *fill         // nil unless the queue has a length limit
	match    cutover.Match // the match of the current record
}

// hasCapacity reports whether a copy may be added. Half of a length limit stays free for new
// messages, which would otherwise be refused or push the copies out.
func (t *copyTarget) hasCapacity(size int) bool {
	r := t.capacity
	return r == nil || r.fits(size) && !r.stored.plus(r.added).exceeds(length{r.most.messages / 2, r.most.bytes / 2})
}

func (r *rollback) newChunk(ctx context.Context) (c *chunk, err error) {
	q, v := r.q, r.q.v
	c = &chunk{rollback: r, messages: publish.WriteBatch{Log: v.store, Gate: v, Holds: true}, report: r.reported.clone()}
	if c.queues, err = q.loadCutover(ctx, &r.Cutover, &c.txn); err != nil {
		return nil, err
	}
	state := c.queues[0].state
	if state == nil {
		return nil, q.refuseMove("is not cut over to topics; its AMQP consumers have it")
	} else if !r.matches(state) {
		return nil, q.refuseMove(describeCutover(state) + "; name the same group and topics")
	}
	var deleted []string
	if c.topics, deleted, err = v.eventTopics(state); err != nil {
		return nil, err
	}
	for _, each := range c.queues {
		c.targets = append(c.targets, copyTarget{queue: each.topic, reroute: v.router.PartitionRerouter(each.topic)})
		if changed := each.state.ChangedRoutes(v.router.RoutesTo(each.topic, c.topics)); len(changed) > 0 {
			c.changedRoute = changed[0].Name
		}
	}
	if r.done.Partitions == nil {
		r.done = Moved{Partitions: []MovedPartition{}, Policy: c.queues[0].topic.ChosenPolicy().String()}
		if r.done.Topics, err = v.moves.describeTopics(r.Group, c.topics, nil); err != nil {
			return nil, err
		}
		if r.done.Warnings, err = c.groupWarnings(); err != nil {
			return nil, err
		}
		r.done.Warnings = append(r.done.Warnings, c.queues.warnings(func(t *topic.Topic) []string {
			return v.queueRollbackWarnings(t, c.topics, r.done.Topics, deleted)
		})...)
	}
	return c, v.moves.requireStopped(r.Move, c.topics, &c.txn, &r.done)
}

// newLastChunk returns a chunk that skips open Kafka transactions. Their commits come after the end
// of the cutover, and so route their records to the queue.
func (r *rollback) newLastChunk(ctx context.Context) (*chunk, error) {
	c, err := r.newChunk(ctx)
	if err == nil {
		c.isLast, c.marks = true, c.queues.stampedMarks(c.topics)
	}
	return c, err
}

// hasNoEndingTransaction reports whether no Kafka transaction is in the middle of committing. Such
// a transaction is already routed, but looks open to readers until its commit is durable.
func (c *chunk) hasNoEndingTransaction() bool {
	store := c.q.v.store
	for _, t := range c.topics {
		for _, sh := range t.Shards {
			for _, h := range store.Holds(sh) {
				if from, open := partition.OpenSince(store, sh, h.Writer); !open || from != h.From {
					return false
				}
			}
		}
	}
	return true
}

// read collects the group's unread records, and adds the offsets after them to the transaction. It
// returns a waitReason if records remain; the chunk can still be committed then.
func (c *chunk) read(ctx context.Context) (err error) {
	v, ends := c.q.v, make([][]int64, len(c.topics))
	for i, t := range c.topics {
		if ends[i], err = v.endsOf(t); err != nil {
			return err
		}
	}
	if err := v.awaitReadable(ctx); err != nil {
		return err
	}
	for i, t := range c.targets {
		if t.queue.Overflow != topic.Unlimited { // with drop-head, the copies would push other messages out
			if c.targets[i].capacity, err = v.fillOf(ctx, v.states.of(t.queue), exactly); err != nil {
				return err
			}
		}
	}
	merge, committed := timeMerge{store: v.store, capacity: mergeMemory}, make([][]int64, len(c.topics))
	var unread []*unreadPartition
	for i, t := range c.topics {
		var unchanged []logstore.Condition
		if committed[i], unchanged, err = v.moves.groups.Committed(c.Group, t); err != nil {
			return err
		}
		c.txn.If = append(append(c.txn.If, unchanged...), t.Unchanged())
		for part, from := range committed[i] {
			p, isHeld, err := c.unreadIn(t, part, from, ends[i][part])
			if err != nil {
				return err
			}
			unread, merge.isHeld = append(unread, p), merge.isHeld || isHeld
		}
	}
	stopped := merge.run(unread, func(p *unreadPartition) error {
		if err := c.add(p); err != nil {
			return fmt.Errorf("%w (at offset %d in partition %d of topic %q)", err, p.next, p.part, p.topic.Name)
		}
		return nil
	})
	return cmp.Or(c.planOffsets(unread, committed), stopped)
}

// unreadIn returns the range from the group's offset up to end. If the group has read past the
// start of an open transaction, the range is empty and isHeld is true, or the queue would repeat
// those records.
func (c *chunk) unreadIn(t *topic.Topic, part int, from, end int64) (_ *unreadPartition, isHeld bool, _ error) {
	store, sh := c.q.v.store, t.Shards[part]
	if from < 0 {
		from = cutoverOf(c.q.t).Starts(store, t.ID).Of(part)
	}
	if t.IsRouted() && partition.Held(store, sh) < min(from, end) {
		return &unreadPartition{topic: t, part: part, next: from, end: from}, true, nil
	}
	first, _, err := store.Bounds(sh)
	passOpen := c.isLast && (t.IsRouted() || c.SkipUnrouted) // without route.exchange, a commit would not reach the queue
	return &unreadPartition{topic: t, part: part, next: max(from, first), end: end, passOpen: passOpen}, false, err
}

// planOffsets adds the group's new offsets to the transaction. unread has all topics' partitions.
func (c *chunk) planOffsets(unread []*unreadPartition, committed [][]int64) error {
	mark := ""
	if c.isLast {
		mark = c.queues.rollbackMark()
	}
	for i, t := range c.topics {
		offsets := make([]int64, len(t.Shards))
		for part := range offsets {
			offsets[part], unread = unread[0].next, unread[1:]
		}
		if c.isLast || !slices.Equal(offsets, committed[i]) {
			if err := c.q.v.moves.commitOffsets(c.Group, t, offsets, cmp.Or(c.marks[t.ID], mark), &c.txn); err != nil {
				return err
			}
		}
	}
	return nil
}

// add copies p's current record into the chunk, or skips it.
func (c *chunk) add(p *unreadPartition) (err error) {
	// Each deduplication id is a condition, and so is each partition.
	if c.bytes >= chunkBytes || c.dedupIDs >= logstore.MaxConditions/4 {
		return errChunkFull
	}
	rec := p.reader.Record()
	c.bytes += rec.CopyLen() + recordFraming
	var m message.Published // the same for all queues
	best := cutover.Unrouted
	for i := range c.targets {
		t := &c.targets[i]
		if m, t.match, err = t.reroute(p.topic, p.part, p.reader.Current()); err != nil {
			return err
		}
		best = max(best, t.match)
	}
	switch copies, err := c.shouldCopy(&m, best); {
	case err != nil:
		return err
	case !copies:
		c.skipped++
		c.report.skip(&m)
		return nil
	}
	return c.addCopies(&m, best)
}

// addCopies collects a message for all queues to which it is routed. If it is routed to none, only
// the best-matching queue gets it, so that the service handles it once.
func (c *chunk) addCopies(m *message.Published, best cutover.Match) error {
	var queues []*topic.Topic
	for _, t := range c.targets {
		if t.match != best || best != cutover.Routed && len(queues) > 0 {
			continue
		}
		if !t.hasCapacity(len(m.Body)) {
			return errQueueFull
		}
		if t.capacity != nil { // every error ends the chunk, so counting early is harmless
			t.capacity.add(len(m.Body))
		}
		if t.queue.DedupWindow > 0 {
			c.dedupIDs++
		}
		queues = append(queues, t.queue)
	}
	err := c.messages.Add(queues, m, c.q.v.now().UnixMilli())
	if errtype.Is[*publish.FullError](err) && c.messages.Len() > 0 {
		return errChunkFull
	}
	if err == nil && best == cutover.Uncertain {
		c.report.uncertain++
	}
	return err
}

func (c *chunk) commit(ctx context.Context) error {
	if len(c.txn.Do) == 0 {
		return nil
	}
	err := c.messages.Store(ctx, c.q.v.store, publish.Plan{Txn: c.txn, OnRefusal: publish.TryLater.Always})
	if errtype.Is[*publish.OverflowError](err) {
		return errQueueFull
	}
	if err == nil {
		c.done.Copied, c.done.Skipped = c.done.Copied+int64(c.messages.Len()), c.done.Skipped+c.skipped
		c.reported = c.report
	}
	return err
}
