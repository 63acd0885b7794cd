package tier

import (
	"context"
	"errors"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// replacedKey exists while another broker has adopted the bucket from this one. It is in the log,
	// so that it applies on all nodes, and after a restart without the bucket.
	replacedKey = "tier/replaced"
	// recheckAfter is how long Recheck trusts the last confirmation of ownership.
	recheckAfter = 10 * time.Second
)

// IsReplaced reports whether this broker has owned the bucket, and another has then adopted it.
// It makes no request.
func (o *Owner) IsReplaced() bool {
	_, is := o.store.Get(replacedKey)
	return is
}

// Recheck updates IsReplaced from the bucket, unless ownership was confirmed recently.
func (o *Owner) Recheck(ctx context.Context) {
	o.mu.Lock()
	age := o.opts.Now().Sub(o.confirmed).Abs()
	o.mu.Unlock()
	if age >= recheckAfter {
		_, _ = o.Confirm(ctx) // Status has the error
	}
}

// isReplacedBy reports whether another log's round follows an adoption that took the bucket from
// this broker. A copy that takes over by accident keeps the number of the last adoption. A log that
// was moved or restored since its last round is itself a copy.
func (o *Owner) isReplacedBy(r round, m mark) bool {
	return m.Adopted > r.Adopted && r.stored != nil && !o.isCopied(r)
}

// isCopied reports whether the round was stored by another broker, or before a restore.
func (o *Owner) isCopied(r round) bool {
	return r.Home != o.opts.Home || r.Time.Before(o.opts.Restored)
}

// storeReplaced records the result of comparing r with the bucket, unless the round has changed.
func (o *Owner) storeReplaced(ctx context.Context, r round, isReplaced bool) {
	if isReplaced == o.IsReplaced() {
		return
	}
	t := logstore.Txn{Do: []logstore.Op{logstore.Remove(replacedKey)}, FreesSpace: true}
	if isReplaced {
		t.If, t.Do[0] = []logstore.Condition{logstore.KeyUnchanged(roundKey, r.stored)}, logstore.Put(replacedKey, []byte{1})
	}
	if _, err := o.store.Commit(ctx, t); err != nil && !errors.Is(err, logstore.ErrConflict) {
		o.log.Warnf("cannot record the bucket's change of owner; will retry: %v", err)
	}
}
