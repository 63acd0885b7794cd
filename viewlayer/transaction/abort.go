package transaction

import (
	"context"
	"errors"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
)

// AbortIn aborts, on an operator's request, the transaction that a producer has open in a
// partition. It aborts the whole transaction, including its other partitions, and the producer sees
// it as a timeout. Without such a transaction it does nothing. The error is ErrFenced for another
// epoch.
func (c *Coordinator) AbortIn(ctx context.Context, namespace string, sh logstore.Shard, s Session) error {
	name, found := c.openBy(namespace, s.ProducerID)
	if !found {
		return nil
	}
	return c.retry(ctx, func() error {
		e, err := c.loadSettled(ctx, name)
		if err != nil || !e.isOpen() || e.ProducerID != s.ProducerID {
			return err
		}
		if _, open := partition.OpenSince(c.store, sh, s.ProducerID); !open {
			return nil
		}
		if e.Epoch != s.Epoch {
			return ErrFenced
		}
		next := e.bumped()
		next.outcome = timedOut
		if err = c.decideAbort(ctx, e, next); errors.Is(err, errAgain) {
			_, id := splitName(name)
			c.log.Warnf("transaction %.128q in vhost '%s' is aborted by an operator", id, namespace)
		}
		return err
	})
}

// openBy returns the name of the transactional id whose open transaction has this producer.
func (c *Coordinator) openBy(namespace string, producerID int64) (name string, found bool) {
	c.store.Scan(writePrefix+nameOf(namespace, ""), func(key string, _ []byte) bool {
		name = key[len(writePrefix):]
		e, err := c.load(name)
		found = err == nil && e.isOpen() && e.ProducerID == producerID
		return !found
	})
	return name, found
}
