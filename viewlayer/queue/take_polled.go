package queue

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A worker that polls with Get has no consumer's key, and a node's counts end with its process. So
// the sweep stores what the counts show, and every node knows the worker, also after a restart.

// polling says how far clients have used a queue by Get. It only rises, and is the key's value.
type polling uint64

const (
	neverPolled polling = iota
	polledEmpty         // a Get has found the queue empty
	polledWork          // a client has settled messages
)

// pollsAtOnce keeps a transaction small enough to be accepted on a full disk.
const pollsAtOnce = 64

func polledKey(id topic.ID) string { return ofTopic(usePrefix, id) + "polled" }

// countedPolling returns what this node's counts show. A Get that is requeued shows nothing,
// because an operator may have looked at the message.
func countedPolling(t *topic.Topic) polling {
	switch n := t.Counts(); {
	case n[topic.GotNoAck] > 0 || n[topic.Got] > 0 && n[topic.Acknowledged] > 0:
		return polledWork
	case n[topic.GotNothing] > 0:
		return polledEmpty
	}
	return neverPolled
}

// storedPolling returns the key's value, parsed and as it is stored.
func (v *View) storedPolling(id topic.ID) (polling, []byte) {
	raw, ok := v.store.Get(polledKey(id))
	if !ok {
		return neverPolled, nil
	}
	n, _ := parseNumber(raw) // the next poll replaces a value that cannot be read
	return polling(n), raw
}

func (v *View) pollingOf(t *topic.Topic) polling {
	stored, _ := v.storedPolling(t.ID)
	return max(stored, countedPolling(t))
}

// storePolling stores what the counts of the queues add to their keys. It does not wait for the
// disk. After a conflict, the next use of a queue leads here again.
func (v *View) storePolling(ctx context.Context, queues []*Queue) error {
	if !v.store.AllHaveRevision(revision.PolledQueues) {
		return nil
	}
	for len(queues) > 0 {
		txn := logstore.Txn{Wait: logstore.Relaxed, MakesRoom: true}
		for ; len(queues) > 0 && len(txn.Do) < pollsAtOnce; queues = queues[1:] {
			t := queues[0].t
			counted := countedPolling(t)
			if counted == neverPolled || t.Owner != "" || v.hasHadConsumer(t) || !v.exists(t) {
				continue
			}
			if stored, raw := v.storedPolling(t.ID); stored < counted {
				key := polledKey(t.ID)
				txn.If = append(txn.If, t.Exists(), logstore.KeyUnchanged(key, raw))
				txn.Do = append(txn.Do, logstore.Put(key, number(uint64(counted))))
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
