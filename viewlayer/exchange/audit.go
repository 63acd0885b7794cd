package exchange

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/audit"
)

func (d *Declaration) audit(ctx context.Context, verb string, details audit.Details, err error) {
	o := audit.Object{Kind: "exchange", Vhost: d.Namespace, Name: d.Name, IsTemporary: !d.Durable || d.AutoDelete}
	o.Record(ctx, verb, details, err)
}

// auditBinding records a change of a binding as an event of its destination, and returns err. If
// the destination has been deleted meanwhile, the deletion has its own event.
func (r *Router) auditBinding(ctx context.Context, verb string, b *Binding, err error) error {
	details := audit.Details{"source": b.Source, "key": b.Key}
	if b.ToExchange {
		if x, gone := r.find(b.Namespace, b.Destination); gone == nil {
			x.audit(ctx, verb, details, err)
		}
	} else if t, gone := r.topics.Find(b.Namespace, b.Destination); gone == nil {
		t.Audit(ctx, verb, details, err)
	}
	return err
}

func (b *Binding) destinationKind() string {
	if b.ToExchange {
		return "exchange"
	}
	return "queue"
}
