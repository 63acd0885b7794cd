package queue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Only the node that has preclaimed messages knows which of its claims are undelivered. So another
// node recalls them: it writes the key recall/<topic id><node>, and that node requeues its
// preclaimed messages and removes the key (docs/design/queues.md#recalling-claims).

const (
	recallPrefix = "recall/"
	recallNodeAt = len(recallPrefix) + len(topic.ID{})
	// recallWait bounds the wait for a node that has died or hangs.
	recallWait = 2 * time.Second
	// recallRest is how long a recalled consumer preclaims nothing, so that the caller finds the
	// messages although it has waited for a slower node.
	recallRest = 2 * recallWait
)

// recall has the other nodes requeue the messages that they have preclaimed, and returns when this
// node knows those messages. It names the nodes that have not answered. The taking lock is not
// held.
func (q *Queue) recall(ctx context.Context) (silent []string, err error) {
	v := q.v
	if !v.shared || !v.store.AllHaveRevision(revision.Recalls) { // an older node would not answer
		return nil, nil
	}
	if err := v.catchUp(ctx); err != nil {
		return nil, err
	}
	if err := q.endDealt(ctx); err != nil {
		return nil, err
	}
	keys := q.recallKeys()
	if len(keys) == 0 {
		return nil, nil
	}
	ask, withdraw := logstore.Txn{Wait: logstore.Relaxed, MakesRoom: true}, logstore.Txn{}
	for _, key := range keys {
		ask.Do = append(ask.Do, logstore.Put(key, v.uniqueValue()))
		withdraw.Do = append(withdraw.Do, logstore.Remove(key))
	}
	if _, err := v.store.Commit(ctx, ask); err != nil {
		return nil, err
	}
	if !v.awaitAnswers(ctx, keys) {
		for _, key := range keys {
			if _, isOpen := v.store.Get(key); isOpen {
				silent = append(silent, key[recallNodeAt:])
			}
		}
		if _, err := v.store.Commit(ctx, withdraw); err != nil {
			return nil, err
		}
	}
	return silent, v.awaitLatest(ctx)
}

// claimedBy says what the silent nodes have claimed, or returns "". They may not have delivered it.
func (q *Queue) claimedBy(ctx context.Context, silent []string) (string, error) {
	if len(silent) == 0 {
		return "", nil
	}
	u, err := q.Unsettled(ctx)
	u.Held = slices.DeleteFunc(u.Held, func(h Holding) bool { return !slices.Contains(silent, h.Node) })
	if err != nil || len(u.Held) == 0 {
		return "", err
	}
	return fmt.Sprintf("%d claimed by node '%s', which does not answer", u.Unacknowledged(), u.Held[0].Node), nil
}

// recallKeys returns a key for each other node on which the queue has consumers.
func (q *Queue) recallKeys() []string {
	keys := map[string]bool{}
	q.eachConsumerEntry(func(s consumerEntry) {
		if _, o, err := parseConsumerKey(s.key); err == nil && o.node != q.v.node {
			keys[ofTopic(recallPrefix, q.t.ID)+o.node] = true
		}
	})
	return slices.Collect(maps.Keys(keys))
}

// awaitAnswers reports whether all the keys were removed in time.
func (v *View) awaitAnswers(ctx context.Context, keys []string) bool {
	isOpen := func(key string) bool {
		_, there := v.store.Get(key)
		return there
	}
	// The caller's next commit reports the end of ctx.
	answered, _ := v.poll(ctx, recallWait, func() bool { return !slices.ContainsFunc(keys, isOpen) })
	return answered
}

// followRecalls answers the recalls for this node, until ctx ends or the store is closed.
func (v *View) followRecalls(ctx context.Context) {
	v.watch(ctx, recallPrefix, nil, func(e logstore.Event) {
		if !e.Removed && len(e.Key) > recallNodeAt && e.Key[recallNodeAt:] == v.node {
			v.spawn(func() { _ = v.answerRecall(ctx, e) }) // after an error, the caller's wait runs out
		}
	})
}

func (v *View) answerRecall(ctx context.Context, e logstore.Event) error {
	v.mu.Lock()
	q := v.queues[topic.ID([]byte(e.Key[len(recallPrefix):]))]
	v.mu.Unlock()
	if q != nil {
		for _, c := range q.localConsumers() {
			c.preclaimer.restUntil(v.now().Add(recallRest))
		}
		if err := q.endDealt(ctx); err != nil {
			return err
		}
		q, err := q.lockWaiting(ctx)
		if err != nil {
			return err
		}
		q.taking.unlock()
	}
	_, err := v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(e.Key, e.Value)}, Do: []logstore.Op{logstore.Remove(e.Key)}, Wait: logstore.Relaxed,
	})
	return err
}

// endDealt leaves no message that was dealt to this node on its way: each is ready again,
// preclaimed, held by a client, or settled.
func (q *Queue) endDealt(ctx context.Context) error {
	q, err := q.lock(ctx)
	if err != nil {
		return err
	}
	defer q.taking.unlock()
	if err := q.flushDealt(ctx); err != nil {
		return err
	}
	return q.settleUnasked(ctx)
}

// restUntil stops new preclaims for a while.
func (p *preclaimer) restUntil(t time.Time) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.rest = t
}
