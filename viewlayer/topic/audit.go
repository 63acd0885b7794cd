package topic

import (
	"context"

	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// Audit records an operation on the topic in the audit trail of ctx.
func (t *Topic) Audit(ctx context.Context, verb string, details map[string]any, err error) {
	o := audit.Object{Kind: "topic", Vhost: t.Namespace, Name: t.Name, IsTemporary: !t.Durable || t.AutoDelete, IsPrivate: t.Internal || t.Owner != ""}
	if t.IsQueue() || t.Arguments != nil {
		o.Kind = "queue"
	}
	o.Record(ctx, verb, details, err)
}

func (s *Spec) auditDetails() audit.Details {
	return audit.Details{"partitions": s.Partitions, "settings": s.Config}
}
