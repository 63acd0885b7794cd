package kafka

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// isLimited reports whether the batch goes to a queue with a length limit. Such a batch is alone in
// its transaction, so that it can be refused alone.
func (p *produced) isLimited() bool { return p.topic.Overflow != topic.Unlimited }

// commitAdmitted commits the transaction that begins with a batch, if its queue has room for it.
func (c *call) commitAdmitted(ctx context.Context, txn logstore.Txn, first *produced) (logstore.Result, error) {
	if gate := c.server.opts.Gate; gate != nil && first.isLimited() {
		admission, err := exchange.AdmitBatch(ctx, gate, first.topic, first.batch)
		if err != nil {
			return logstore.Result{}, err
		}
		defer admission.End(ctx)
	}
	return c.server.opts.Store.Commit(ctx, txn)
}
