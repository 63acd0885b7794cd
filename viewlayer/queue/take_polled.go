package queue

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A worker that polls with Get has no consumer key, and shows up only in one node's in-memory
// counters. The sweep therefore stores a key for each polled queue, which all nodes see and which
// survives restarts.

// pollsAtOnce keeps a transaction small enough to be accepted on a full disk.
const pollsAtOnce = 64

func polledKey(id topic.ID) string { return ofTopic(usePrefix, id) + "polled" }

// countsPolls reports whether this node's counters show a polling worker. A Get followed by a
// requeue does not count, because an operator may have been inspecting the message.
func countsPolls(t *topic.Topic) bool {
	n := t.Counts()
	return n[topic.GotNothing]+n[topic.GotNoAck] > 0 || n[topic.Got] > 0 && n[topic.Acknowledged] > 0
}

func (v *View) hasPolledKey(id topic.ID) bool {
	_, has := v.store.Get(polledKey(id))
	return has
}

// storePolling writes the key of each newly polled queue, without waiting for the disk. After a
// conflict, it is retried when the queue is next in use.
func (v *View) storePolling(ctx context.Context, queues []*Queue) error {
	for len(queues) > 0 {
		txn := logstore.Txn{Wait: logstore.Relaxed, FreesSpace: true}
		for ; len(queues) > 0 && len(txn.Do) < pollsAtOnce; queues = queues[1:] {
			t := queues[0].t
			if countsPolls(t) && t.Owner == "" && !v.hasPolledKey(t.ID) && !v.hasHadConsumer(t) && v.exists(t) {
				txn.If, txn.Do = append(txn.If, t.Exists()), append(txn.Do, logstore.Put(polledKey(t.ID), []byte{1}))
			}
		}
		if len(txn.Do) == 0 {
			break
		}
		if _, err := v.store.Commit(ctx, txn); err != nil && !errors.Is(err, logstore.ErrConflict) {
			return fmt.Errorf("marking the queues that workers poll: %w", err)
		}
	}
	return nil
}
