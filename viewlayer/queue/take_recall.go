package queue

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Only the node that has preclaimed messages knows which of its claims are undelivered. So another
// node recalls them: it writes the key recall/<topic id><node>, and that node requeues its
// preclaimed messages and removes the key (docs/internals/queues.md#recalling-claims).
//
// The requester removes its key after a timeout. Another requester must not mistake that for a
// reply, so the key ends with recallSeparator and a unique value.

const (
	recallPrefix = "recall/"
	recallNodeAt = len(recallPrefix) + len(topic.ID{})
	// recallSeparator cannot occur in a node name.
	recallSeparator = "\x00"
	// recallWait bounds the wait for a node that has died or hangs.
	recallWait = 2 * time.Second
	// recallCooldown is how long preclaiming stays off after a recall, so that the messages are still
	// ready if the requester has to wait for a slower node.
	recallCooldown = 2 * recallWait
)

// recall makes the other nodes requeue the messages that they have preclaimed, and returns when
// this node knows those messages. It asks the nodes with consumers and those of the given holders,
// and returns those that did not reply. The caller must not hold the taking lock.
func (q *Queue) recall(ctx context.Context, holders ...Holding) (silent []string, err error) {
	v := q.v
	if !v.clustered {
		return nil, nil
	}
	if err := v.catchUp(ctx); err != nil {
		return nil, err
	}
	if err := q.passBarrier(ctx, beforeRecall); err != nil {
		return nil, err
	}
	nodes := q.otherConsumingNodes()
	for _, h := range holders {
		if h.Node != v.node && !slices.Contains(nodes, h.Node) {
			nodes = append(nodes, h.Node)
		}
	}
	if len(nodes) == 0 {
		return nil, nil
	}
	value := v.uniqueValue()
	keyFor := func(node string) string {
		return ofTopic(recallPrefix, q.t.ID) + node + recallSeparator + string(value)
	}
	ask, withdraw := logstore.Txn{Wait: logstore.Relaxed, FreesSpace: true}, logstore.Txn{}
	for _, node := range nodes {
		ask.Do = append(ask.Do, logstore.Put(keyFor(node), value))
		withdraw.Do = append(withdraw.Do, logstore.Remove(keyFor(node)))
	}
	if _, err := v.store.Commit(ctx, ask); err != nil {
		return nil, err
	}
	if silent = v.awaitAnswers(ctx, nodes, keyFor); len(silent) > 0 {
		if _, err := v.store.Commit(ctx, withdraw); err != nil {
			return nil, err
		}
	}
	return silent, v.awaitLatest(ctx)
}

func (q *Queue) otherConsumingNodes() (nodes []string) {
	q.eachConsumerEntry(func(s consumerEntry) {
		if _, o, err := parseConsumerKey(s.key); err == nil && o.node != q.v.node && !slices.Contains(nodes, o.node) {
			nodes = append(nodes, o.node)
		}
	})
	return nodes
}

// awaitAnswers returns the nodes that have not removed their keys in time.
func (v *View) awaitAnswers(ctx context.Context, nodes []string, keyFor func(node string) string) (silent []string) {
	isSilent := func(node string) bool {
		_, there := v.store.Get(keyFor(node))
		return there
	}
	// The caller's next commit reports the end of ctx.
	_, _ = v.poll(ctx, recallWait, func() bool { return !slices.ContainsFunc(nodes, isSilent) })
	return slices.DeleteFunc(nodes, func(node string) bool { return !isSilent(node) })
}

// followRecalls answers the recalls for this node, until ctx ends or the store is closed.
func (v *View) followRecalls(ctx context.Context) {
	keywatch.Follow(ctx, v.store, recallPrefix, nil, func(e logstore.Event) {
		if e.Removed || len(e.Key) <= recallNodeAt {
			return
		}
		if node, _, _ := strings.Cut(e.Key[recallNodeAt:], recallSeparator); node == v.node {
			v.spawn(func() { _ = v.answerRecall(ctx, e) }) // on error, the requester times out
		}
	})
}

func (v *View) answerRecall(ctx context.Context, e logstore.Event) error {
	v.mu.Lock()
	q := v.queues[topic.ID([]byte(e.Key[len(recallPrefix):]))]
	v.mu.Unlock()
	if q != nil {
		for _, c := range q.localConsumers() {
			c.preclaimer.coolDownUntil(v.now().Add(recallCooldown))
		}
		if err := q.passBarrier(ctx, beforeRecallReply); err != nil {
			return err
		}
	}
	_, err := v.store.Commit(ctx, logstore.Txn{
		If: []logstore.Condition{logstore.KeyIs(e.Key, e.Value)}, Do: []logstore.Op{logstore.Remove(e.Key)}, Wait: logstore.Relaxed,
	})
	return err
}

// coolDownUntil stops new preclaims for a while.
func (p *preclaimer) coolDownUntil(t time.Time) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.CoolDown(t)
}
