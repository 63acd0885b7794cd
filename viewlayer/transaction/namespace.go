package transaction

import (
	"context"
	"errors"
	"math"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/stored"
)

// DeleteNamespace aborts the open transactions of a namespace, and removes its transactional ids.
// Each step is conditional on the argument "only". After an error it may be called again. It
// returns logstore.ErrConflict if the condition fails, or an id is used meanwhile. It skips an ID
// with a damaged key, because retrying would not help.
func (c *Coordinator) DeleteNamespace(ctx context.Context, namespace string, only logstore.Condition) (err error) {
	names := nameOf(namespace, "")
	c.store.Scan(writePrefix+names, func(key string, _ []byte) bool {
		name := key[len(writePrefix):]
		err = c.abortIf(ctx, name, only)
		if errtype.Is[*stored.CorruptValueError](err) {
			c.log.Warnf("cannot clean up transaction %.128q of the deleted vhost '%s': %v", name[len(names):], namespace, err)
			err = nil
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	return c.removeIDs(ctx, names, math.MaxInt64, only)
}

// abortIf aborts an id's open transaction. It leaves a conflict to the caller, since that may mean
// that the condition will never hold again.
func (c *Coordinator) abortIf(ctx context.Context, name string, only logstore.Condition) error {
	for {
		e, err := c.loadSettled(ctx, name)
		if err == nil && e.isOpen() {
			next := e.bumped()
			next.outcome = aborted
			err = c.decideAbort(ctx, e, next, only)
		}
		if !errors.Is(err, errAgain) {
			return err
		}
	}
}
