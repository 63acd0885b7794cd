package queue

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/viewlayer/internal/cutover"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A service can have several queues, such as one for each partition. They share the group's
// offsets, so they are cut over in one transaction, and rolled back together.

// cutQueuesMax keeps the conditions of a rollback within one transaction.
const cutQueuesMax = 64

// cutQueue is a snapshot of one queue's state, loaded for one cutover or rollback attempt.
type cutQueue struct {
	q     *Queue
	topic *topic.Topic
	state *cutover.State // nil if the queue is not cut over
}

// cutQueues is never empty. Either all its queues are in the same cutover, or none is in any.
type cutQueues []cutQueue

type rerouter = func(*topic.Topic, int, *record.Iter) (message.Published, cutover.Match, error)

// loadCutover catches up with the cluster, and returns q and the other queues with their cutovers.
// It adds to txn the conditions that the queues exist and their cutovers are unchanged.
func (q *Queue) loadCutover(ctx context.Context, request *Cutover, txn *logstore.Txn) (all cutQueues, _ error) {
	if len(request.With) >= cutQueuesMax {
		return nil, q.refuseMove(fmt.Sprintf("cannot be moved, because one move takes at most %d queues", cutQueuesMax))
	}
	if err := q.v.awaitLatest(ctx); err != nil {
		return nil, err
	}
	q.v.router.Refresh()
	for _, each := range append([]*Queue{q}, request.With...) {
		t := each.latestRules().topic
		state, unchanged, err := cutoverOf(t).Load(q.v.store)
		switch {
		case err != nil:
			return nil, err
		case !q.v.exists(t):
			return nil, &GoneError{t.Namespace, t.Name}
		case t.Namespace != q.t.Namespace:
			return nil, each.refuseMove("cannot be moved together with a queue of another vhost")
		case !all.has(t.ID):
			all, txn.If = append(all, cutQueue{each, t, state}), append(txn.If, unchanged, t.Exists())
		}
	}
	return all, all.checkComplete(request)
}

// checkComplete returns an error unless the list has exactly the queues of their existing cutover.
func (all cutQueues) checkComplete(request *Cutover) error {
	for _, c := range all {
		if c.state == nil {
			continue
		}
		peers := cutoverOf(c.topic).Peers(c.q.v.store, c.state)
		switch {
		case len(peers) == 0 && len(all) > 1:
			return c.q.refuseMove(describeCutover(c.state) + " on its own; move it back before you move it with other queues")
		case len(peers) != len(all)-1 || slices.ContainsFunc(peers, func(p cutover.Topic) bool { return !all.has(p.ID) }):
			for _, p := range peers {
				if t, err := c.q.v.topics.FindID(p.ID); err == nil && !request.mayName(t) {
					return c.q.refuseMove("is cut over together with a queue that this user may not access; the move needs permissions on all of its queues")
				}
			}
			return c.q.refuseMove(fmt.Sprintf("is cut over together with the queues %.1000q; name exactly the queues of that cutover",
				strings.Join(listedNames(peers), " ")))
		}
	}
	if slices.ContainsFunc(all, func(c cutQueue) bool { return (c.state == nil) != (all[0].state == nil) }) {
		return logstore.ErrConflict // another move has committed while the states were being read
	}
	return nil
}

func (all cutQueues) has(id topic.ID) bool {
	return slices.ContainsFunc(all, func(c cutQueue) bool { return c.topic.ID == id })
}

func (all cutQueues) topics() (topics []*topic.Topic) {
	for _, c := range all {
		topics = append(topics, c.topic)
	}
	return topics
}

// warnings collects the warnings about each queue, without repetitions.
func (all cutQueues) warnings(about func(*topic.Topic) []string) (warnings []string) {
	for _, c := range all {
		for _, w := range about(c.topic) {
			if !slices.Contains(warnings, w) {
				warnings = append(warnings, w)
			}
		}
	}
	return warnings
}

// fenced calls commit with the queues' fences raised. A fence blocks publishes that go to both the
// queue and a topic. fenced adds the removal of the fences to txn, so commit must commit txn.
func (all cutQueues) fenced(ctx context.Context, txn *logstore.Txn, done *Moved, commit func() error) error {
	v := all[0].q.v
	token, raise, lower := v.uniqueValue(), logstore.Txn{FreesSpace: true}, logstore.Txn{}
	for _, c := range all {
		fence := cutoverOf(c.topic)
		if err := fence.AwaitFence(ctx, v.store); err != nil {
			return err
		}
		extendTxn(&raise, fence.Raise(token))
		extendTxn(&lower, fence.Lower(token))
	}
	began := v.now()
	extendTxn(txn, lower)
	_, err := v.store.Commit(ctx, raise)
	if err == nil {
		err = commit()
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), moveCleanup)
		defer cancel()
		_, _ = v.store.Commit(ctx, lower) // otherwise the fences time out
	}
	done.Paused += v.now().Sub(began).Milliseconds()
	return err
}

func extendTxn(txn *logstore.Txn, more logstore.Txn) {
	txn.If, txn.Do = append(txn.If, more.If...), append(txn.Do, more.Do...)
}
