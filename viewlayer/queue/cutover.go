package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/eventtopic"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A cutover hands a queue's future messages to a group that reads them from event topics. The
// queue's consumers finish its backlog. cutover_rollback.go reverses it
// (docs/internals/cutover.md).

// Cutover is an operator's request to cut a queue over to event topics, or to roll that back.
type Cutover struct {
	Move
	Topics []string
	// KeepOffsets leaves the offsets of a group that already reads the topics unchanged. The queue
	// must be empty and unbound.
	KeepOffsets bool
	// SkipUnrouted and CopyUnrouted say what a rollback does with a record that the bindings do not
	// route to the queue. Without either, such a record stops the rollback. Both copy a record
	// whose route cannot be derived.
	SkipUnrouted, CopyUnrouted bool
	// KeepUnread and SkipUnread say whether the group gets the records that it has not read before
	// the cutover. Without either, a cutover fails if the queue may not have had those records.
	KeepUnread, SkipUnread bool
	// QueuedUnread keeps the group's offsets. Where it has none, it gets only the records that still
	// wait in the queue. The queue drops the messages that the group has got or will get.
	QueuedUnread bool
	// With lists more queues to cut over or roll back atomically with this one.
	With []*Queue
	// MayName, if set, reports whether a message may name a topic or queue that the request omits.
	MayName func(*topic.Topic) bool
}

// MovedTopic has the group's offsets in one event topic, and its consumer lag.
type MovedTopic struct {
	Name       string           `json:"name"`
	Partitions []MovedPartition `json:"partitions"`
}

const eventTopicsMax = eventtopic.CutoverMax

// waitReason is the reason why a cutover or rollback has to wait.
type waitReason string

func (e waitReason) Error() string { return string(e) }

func cutoverOf(t *topic.Topic) cutover.Queue { return cutover.Queue{Vhost: t.Namespace, ID: t.ID} }

func topicNames(state *cutover.State) []string { return listedNames(state.Topics) }

func listedNames(listed []cutover.Topic) (names []string) {
	for _, t := range listed {
		names = append(names, t.Name)
	}
	return names
}

func listedTopics(topics []*topic.Topic) (listed []cutover.Topic) {
	for _, t := range topics {
		listed = append(listed, cutover.Topic{ID: t.ID, Name: t.Name})
	}
	return listed
}

func containsAll(names, some []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(names, name) })
}

// matches reports whether the request names the group and the topics of a stored cutover.
func (c *Cutover) matches(state *cutover.State) bool {
	return c.Group == state.Group && slices.Equal(c.sortedTopics(), topicNames(state))
}

func (c *Cutover) mayName(t *topic.Topic) bool { return c.MayName == nil || c.MayName(t) }

func (c *Cutover) sortedTopics() []string {
	return slices.Compact(slices.Sorted(slices.Values(c.Topics)))
}

func describeCutover(state *cutover.State) string {
	return fmt.Sprintf("is cut over to group %.255q with the topics %.1000q", state.Group, strings.Join(topicNames(state), ","))
}

// cutoverRun holds the state of one CutOver call.
type cutoverRun struct {
	Cutover
	q      *Queue
	queues cutQueues
	topics []*topic.Topic
	added  []*topic.Topic          // the topics that are not yet part of the cutover
	starts map[topic.ID]groupStart // the group's start in each added topic
	done   Moved
	isCut  bool
	ends   [][]int64 // end offsets of each queue's pre-cutover backlog, once known

	marks    map[topic.ID]string      // the metadata of the group's offsets
	verified map[logstore.Shard]int64 // the queues have had the unread records below these offsets

	converter message.Converter // for fingerprint
}

// CutOver durably switches the queue to a group: messages routed to both the queue and one of the
// topics now go only to the topic. It then waits until the queue's consumers have settled the
// earlier messages. The cutover stays if that wait fails, and the call can be repeated, also with
// more topics. The errors are those of MoveToGroup.
func (q *Queue) CutOver(ctx context.Context, request Cutover) (Moved, error) {
	c := cutoverRun{Cutover: request, q: q, verified: map[logstore.Shard]int64{}}
	reason, err := q.retryMove(ctx, c.Move, func() error {
		if !c.isCut {
			if err := c.cut(ctx); err != nil || c.DryRun || c.KeepOffsets || c.QueuedUnread || !c.reliesOnBacklog() {
				return err
			}
			c.isCut = true
		}
		return c.checkDrained(ctx)
	})
	switch {
	case reason == nil && err == nil && c.QueuedUnread && !c.DryRun:
		err = c.dropCopies(ctx)
	case reason != nil && c.isCut:
		err = q.refuseMove(fmt.Sprintf("is cut over, but after %v %v; keep its consumers running, and repeat the command", c.Timeout, reason))
	case reason != nil:
		err = q.refuseMove(fmt.Sprintf("is not cut over, because after %v %v", c.Timeout, reason))
	}
	return c.done, err
}

// retryMove repeats a step that has to wait or has had a conflict. After the timeout it returns the
// last reason.
func (q *Queue) retryMove(ctx context.Context, m Move, step func() error) (reason, err error) {
	if q.v.moves.groups == nil {
		return nil, q.refuseMove("cannot be moved, because the broker has no groups")
	}
	ended, interrupted := q.v.poll(ctx, m.Timeout, func() bool {
		if err = step(); errors.Is(err, logstore.ErrConflict) && q.v.exists(q.t) {
			err = waitReason("the queue, the topics or the group keep changing")
		}
		return !errtype.Is[waitReason](err) && !errors.Is(err, errPending)
	})
	switch {
	case ended:
		return nil, q.goneOr(err)
	case interrupted != nil:
		return nil, interrupted
	}
	return err, nil
}

// cut makes one attempt to store the cutover.
func (c *cutoverRun) cut(ctx context.Context) (err error) {
	v := c.q.v
	var txn logstore.Txn
	if c.queues, err = c.q.loadCutover(ctx, &c.Cutover, &txn); err != nil {
		return err
	}
	t, state := c.queues[0].topic, c.queues[0].state
	c.done, c.topics, c.added = Moved{Partitions: []MovedPartition{}, Policy: t.ChosenPolicy().String()}, nil, nil
	if state != nil && c.Group == state.Group && containsAll(topicNames(state), c.Topics) {
		return c.describeExisting(state)
	}
	if err := c.check(ctx, &txn); err != nil {
		return err
	}
	if err := c.verifyUnread(ctx, verifyBytes); err != nil {
		return err
	}
	if err := c.findQueued(ctx); err != nil {
		return err
	}
	c.planStates(&txn)
	if c.DryRun {
		return c.planOffsets(&txn)
	}
	for _, other := range c.queues[1:] { // MarkMoved does the same for the first queue
		if _, err := v.topics.MakePermanent(ctx, other.topic); err != nil {
			return err
		}
	}
	err = c.queues.fenced(ctx, &txn, &c.done, func() error {
		if err := c.verifyUnread(ctx, chunkBytes); err != nil {
			return err
		}
		if err := c.planOffsets(&txn); err != nil {
			return err
		}
		return v.topics.MarkMoved(ctx, t, "", txn) // the queue must outlive a restart for a rollback
	})
	if err != nil {
		return err
	}
	for _, each := range c.queues {
		v.logf("queue '%s' in vhost '%s' %s", each.topic.Name, t.Namespace, describeCutover(&cutover.State{Group: c.Group, Topics: listedTopics(c.topics)}))
	}
	return nil
}

// describeExisting answers a request that adds no topic to a cutover.
func (c *cutoverRun) describeExisting(state *cutover.State) error {
	all, _, err := c.q.v.eventTopics(state)
	if err != nil {
		return err
	}
	c.topics = slices.DeleteFunc(all, func(t *topic.Topic) bool { return !slices.Contains(c.Topics, t.Name) })
	if more := len(state.Topics) - len(c.sortedTopics()); more > 0 {
		c.done.Warnings = []string{fmt.Sprintf("the cutover has %d more topics, which stay in it until a rollback", more)}
	}
	c.done.Already = true
	c.done.Topics, err = c.q.v.moves.describeTopics(c.Group, c.topics, nil)
	return err
}

// check finds the topics, the group's starts and the warnings, or returns why the cutover fails.
func (c *cutoverRun) check(ctx context.Context, txn *logstore.Txn) error {
	v := c.q.v
	if err := c.checkMovable(); err != nil {
		return err
	}
	if err := c.findTopics(txn); err != nil {
		return err
	}
	if !c.KeepOffsets {
		differences, overlap := v.router.CompareBindings(c.queues.topics(), c.topics)
		if overlap != "" && !c.Force {
			return c.q.refuseMove("cannot be cut over, because " + overlap + "; choose topics that do not overlap, move without -topics, or add -force")
		}
		c.done.Warnings = append(differences, c.queues.warnings(func(t *topic.Topic) []string { return v.cutoverWarnings(t, c.topics) })...)
	}
	if err := c.chooseStarts(txn); err != nil {
		return err
	}
	for _, each := range c.queues {
		if err := c.checkQueue(ctx, each.q, each.topic, txn); err != nil {
			return err
		}
		if blocker := v.blockerToCutover(each.topic, c.topics, &c.Cutover); blocker != "" {
			return each.q.refuseMove("cannot be cut over, because " + blocker + "; a move without -topics avoids that")
		}
		if err := c.checkOtherReaders(each.q, each.topic); err != nil {
			return err
		}
	}
	return nil
}

func (c *cutoverRun) checkMovable() error {
	q, state := c.q, c.queues[0].state
	if state != nil && c.Group == state.Group {
		if !containsAll(c.Topics, topicNames(state)) {
			return q.refuseMove(describeCutover(state) + "; to add topics, list these too")
		}
		return nil
	}
	for _, each := range c.queues {
		if err := each.q.checkMovable(each.topic); err != nil {
			return err
		}
	}
	return nil
}

func (c *cutoverRun) checkQueue(ctx context.Context, q *Queue, t *topic.Topic, txn *logstore.Txn) error {
	p := q.pause()
	txn.If = append(txn.If, logstore.KeyUnchanged(p.key, p.raw))
	ends, err := q.v.endsOf(t)
	if err != nil {
		return err
	}
	backlog, err := q.unsettledBelow(ctx, ends)
	switch {
	case err != nil:
		return err
	case !t.IsQueue():
		return q.refuseMove("is a topic, and only a queue can be cut over")
	case t.IsRouted():
		return q.refuseMove("cannot be cut over, because it has " + topic.ConfigRouteExchange + "; move it without -topics")
	case p.raw != nil:
		return q.refuseMove("cannot be cut over while it is paused")
	case c.KeepOffsets && (backlog > 0 || q.v.router.IsBound(t)):
		return q.refuseMove("must be empty and unbound for -keep-offsets, or both sides would get some messages")
	case backlog > 0 && c.QueuedUnread:
		c.done.Warnings = append(c.done.Warnings, fmt.Sprintf("of its %d messages, queue %q drops those that the group has committed or will get", backlog, t.Name))
	case backlog > 0 && !c.reliesOnBacklog():
		c.done.Warnings = append(c.done.Warnings, fmt.Sprintf("queue %q has %d messages, which the group may get too, because it keeps its offsets; "+
			"check them with polylog queue peek, and purge the duplicates", t.Name, backlog))
	case backlog > 0 && q.Consumers() == 0 && !q.v.isPolled(t):
		reason := fmt.Sprintf("has %d messages and no consumer; the group gets only new messages, so start the queue's consumers first", backlog)
		if slices.ContainsFunc(c.added, func(t *topic.Topic) bool { return c.starts[t.ID] == startUndecided }) {
			reason += ", or add -unread queued if the group has already replaced them"
		}
		return q.refuseMove(reason)
	}
	for i := 0; c.KeepOffsets && i < len(ends); i++ {
		txn.If = append(txn.If, logstore.NextIs(t.Shards[i], ends[i]))
	}
	return nil
}

// isPolled reports whether a queue's clients poll it with Get, and it has never had a consumer.
func (v *View) isPolled(t *topic.Topic) bool {
	return !v.hasHadConsumer(t) && (countsPolls(t) || v.hasPolledKey(t.ID))
}

func (c *cutoverRun) findTopics(txn *logstore.Txn) error {
	q, v, names, partitions := c.q, c.q.v, c.sortedTopics(), 0
	if len(names) == 0 || len(names) > eventTopicsMax {
		return q.refuseMove(fmt.Sprintf("can be cut over to between 1 and %d topics; otherwise move it without -topics", eventTopicsMax))
	}
	for _, name := range names {
		t, err := v.topics.Find(q.t.Namespace, name)
		if err != nil {
			return err
		}
		c.topics, txn.If, partitions = append(c.topics, t), append(txn.If, t.Unchanged()), partitions+len(t.Shards)
		if cutoverOf(q.t).Starts(v.store, t.ID) != nil {
			continue
		}
		if other := cutover.QueueOf(v.store, t.ID, c.Group); other != "" {
			replaced := "another queue"
			if found, err := v.topics.Find(t.Namespace, other); err == nil && c.mayName(found) {
				replaced = fmt.Sprintf("queue %q", other)
			}
			return q.refuseMove(fmt.Sprintf("cannot be cut over, because the group already reads topic %q in place of %s; "+
				"move that queue back, and name both queues in one move", name, replaced))
		}
		c.added = append(c.added, t)
	}
	if state := c.queues[0].state; state != nil && len(c.topics)-len(c.added) < len(state.Topics) {
		return q.refuseMove("cannot take more topics, because a topic of its cutover was deleted; move it back first")
	}
	if partitions > topic.MovedPartitionsMax {
		return q.refuseMove(fmt.Sprintf("cannot be cut over to more than %d partitions; move it without -topics", topic.MovedPartitionsMax))
	}
	return nil
}

// requireStopped adds to txn the condition that no member of the group reads the topics.
func (m *moves) requireStopped(move Move, topics []*topic.Topic, txn *logstore.Txn, done *Moved) error {
	for _, t := range topics {
		unread, err := m.groups.Unsubscribed(move.Group, t)
		if err != nil {
			return err
		}
		txn.If = append(txn.If, unread)
	}
	if !slices.ContainsFunc(topics, func(t *topic.Topic) bool { return m.hasPending(move.Group, t) }) {
		return nil
	}
	if !move.DryRun {
		return errPending
	}
	done.Warnings = append(done.Warnings, pendingWarning())
	return nil
}

func (c *cutoverRun) planStates(txn *logstore.Txn) {
	for i, each := range c.queues {
		routes := c.q.v.router.RoutesTo(each.topic, c.topics)
		if each.state != nil { // a rollback must still notice the routes that were removed earlier
			routes = append(routes, each.state.ChangedRoutes(routes)...)
		}
		peers := slices.Delete(listedTopics(c.queues.topics()), i, i+1)
		txn.Do = append(txn.Do, cutoverOf(each.topic).Put(&cutover.State{Group: c.Group, Topics: listedTopics(c.topics), Routes: routes, Peers: peers}))
	}
}

// planOffsets adds the group's offsets in the added topics to txn.
func (c *cutoverRun) planOffsets(txn *logstore.Txn) (err error) {
	v, starts := c.q.v, make([][]int64, len(c.topics))
	for i, t := range c.topics {
		if !slices.Contains(c.added, t) {
			continue
		}
		// A running group may have read records of an open transaction. Nil starts keep its commit from
		// also routing them to the queue.
		if c.starts[t.ID] != startUntouched {
			if starts[i], err = c.startOffsets(t); err != nil {
				return err
			}
			if err := v.moves.commitOffsets(c.Group, t, starts[i], "", txn); err != nil {
				return err
			}
		}
		cutover.Begin(txn, listedTopics(c.queues.topics()), c.Group, t.ID, starts[i])
	}
	c.done.Topics, err = v.moves.describeTopics(c.Group, c.topics, starts)
	hasOffset := func(t MovedTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p MovedPartition) bool { return p.Previous >= 0 })
	}
	if err == nil && c.KeepOffsets && !slices.ContainsFunc(c.done.Topics, hasOffset) {
		return c.q.refuseMove(fmt.Sprintf("is not cut over, because group %.255q has no offsets to keep in these topics", c.Group))
	}
	return err
}

// describeTopics reports a group's position and lag in each topic. It uses offsets where given, and
// otherwise the committed offsets.
func (m *moves) describeTopics(group string, topics []*topic.Topic, offsets [][]int64) (all []MovedTopic, _ error) {
	for i, t := range topics {
		committed, _, err := m.groups.Committed(group, t)
		if err != nil {
			return nil, err
		}
		var at []int64
		for _, offset := range committed {
			at = append(at, max(offset, 0))
		}
		if offsets != nil && offsets[i] != nil {
			at = offsets[i]
		}
		described, err := m.describe(t, at, committed)
		if err != nil {
			return nil, err
		}
		all = append(all, MovedTopic{t.Name, described.Partitions})
	}
	return all, nil
}

// checkDrained returns a waitReason until the messages from before the cutover are settled.
func (c *cutoverRun) checkDrained(ctx context.Context) (err error) {
	v := c.q.v
	if c.ends == nil {
		for _, t := range c.topics {
			starts := cutoverOf(c.q.t).Starts(v.store, t.ID)
			for i, sh := range t.Shards {
				if t.IsRouted() && partition.Held(v.store, sh) < starts.Of(i) {
					return waitReason(fmt.Sprintf("a Kafka transaction in topic %q is still open, and its earlier records will go to the queue", t.Name))
				}
			}
		}
		c.ends = make([][]int64, len(c.queues))
		for i, each := range c.queues {
			if c.ends[i], err = v.endsOf(each.q.latestRules().topic); err != nil {
				return err
			}
		}
	}
	var unsettled int64
	for i, each := range c.queues {
		n, err := each.q.unsettledBelow(ctx, c.ends[i])
		if err != nil {
			return err
		}
		unsettled += n
	}
	if unsettled > 0 {
		return waitReason(fmt.Sprintf("%d earlier messages are still unsettled", unsettled))
	}
	return nil
}

// endsOf returns the offset that the next record of each partition will get.
func (v *View) endsOf(t *topic.Topic) (ends []int64, err error) {
	ends = make([]int64, len(t.Shards))
	for i, sh := range t.Shards {
		if ends[i], err = v.store.Next(sh); err != nil {
			return nil, err
		}
	}
	return ends, nil
}

// unsettledBelow counts the ready, unacknowledged and retrying messages below some offsets.
func (q *Queue) unsettledBelow(ctx context.Context, ends []int64) (n int64, err error) {
	t := q.latestRules().topic
	all, err := q.v.unsettled(ctx, t)
	if err != nil {
		return 0, err
	}
	for i, end := range ends {
		backlog := all[t.ID][i]
		for _, r := range append(backlog.below, logstore.Range{From: backlog.cursor, To: end}) {
			if r.From >= end {
				continue
			}
			live, err := q.v.counter.Between(q.v.store, t.Shards[i], r.From, min(r.To, end), partition.Near)
			if err != nil {
				return 0, err
			}
			n += live
		}
	}
	return n, nil
}
