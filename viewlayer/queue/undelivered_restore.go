package queue

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A restore loses the newest queues and bindings. Their messages are unroutable until the consumers
// have reconnected, so for a short time such messages go to __undelivered. Many of them were never
// meant for a queue, so they are removed first when that queue is full.

const (
	// unroutableFor is how long a node keeps unroutable messages, from the first one on.
	unroutableFor = 5 * time.Minute
	// A node uses at most 1/unroutableParts of Keeping.Bytes for unroutable messages.
	unroutableParts = 8
	// unroutableOverhead is about the size of a kept message's headers and record.
	unroutableOverhead = 256
)

// afterRestore bounds the unroutable messages that a node keeps.
type afterRestore struct {
	began     atomic.Int64 // Unix ms
	bytes     atomic.Int64
	isEvicted atomic.Bool // all were evicted, and the reconnect window has ended
}

// KeepUnroutable is called for a publish that has no queue and is not returned to its publisher.
// Shortly after a restore, it changes the route to __undelivered and reports true.
func (v *View) KeepUnroutable(ctx context.Context, namespace string, m *message.Published, to *exchange.Route) bool {
	k := &v.keeping
	if k.UnroutableUntil.IsZero() || !v.now().Before(k.UnroutableUntil) || !k.mayKeep() {
		return false
	}
	name := string(m.Exchange)
	if len(to.Captures) > 0 || !exchange.ExpectsQueue(m) || k.dropsFrom(namespace, name) || !k.admitUnroutable(m) {
		return false
	}
	t, err := k.createQueue(ctx, namespace)
	if t == nil || err != nil {
		return false // the message is counted as unroutable, as at other times
	}
	marked, err := new(message.UndeliveredWriter).Mark(*m, message.Undelivered{Reason: keptAfterRestore, From: name, To: name})
	if err == nil {
		to.Queues, to.Message = append(to.Queues, t), marked
	}
	return err == nil
}

// admitUnroutable counts a message against the node's limits of time and size.
func (k *keeper) admitUnroutable(m *message.Published) bool {
	now := k.v.now().UnixMilli()
	k.restored.began.CompareAndSwap(0, now)
	if now-k.restored.began.Load() >= unroutableFor.Milliseconds() {
		return false
	}
	size, limit := int64(len(m.Body)+len(m.Properties)+unroutableOverhead), k.Bytes/unroutableParts
	total := k.restored.bytes.Add(size)
	fits := k.Bytes == 0 || total <= limit
	if !fits && total-size <= limit {
		k.v.log.Warnf("dropping further unroutable messages, because those kept since the restore have reached their limit of "+
			"%d bytes on this node; declare and bind the missing queues", limit)
	}
	return fits
}

// evictUnroutable removes the messages of KeepUnroutable, and reports whether there were any.
func (k *keeper) evictUnroutable(ctx context.Context, queues []*topic.Topic) (hasEvicted bool, err error) {
	if k.UnroutableUntil.IsZero() || k.restored.isEvicted.Load() {
		return false, nil
	}
	isLast := k.v.now().After(k.UnroutableUntil)
	chosen := func(it *item) bool { return message.UndeliveredOf(it.rec).Reason == keptAfterRestore }
	for _, t := range queues {
		done, failed := k.remove(ctx, t, redrive{chosen: chosen, why: topic.EndMaxLength, how: topic.Lost})
		hasEvicted, err = hasEvicted || done.Moved > 0, errors.Join(err, failed)
	}
	k.restored.isEvicted.Store(isLast && err == nil)
	return hasEvicted, err
}
