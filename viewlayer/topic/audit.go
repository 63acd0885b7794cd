package topic

import (
	"context"

	"github.com/polylog-broker/polylog/internal/audit"
)

// Audit records an operation on the topic in the audit trail of ctx. Clients use temporary queues
// at a high rate, so only what can harm another client is recorded for them, in summary.
func (t *Topic) Audit(ctx context.Context, verb string, details map[string]any, err error) {
	isTemporary := !t.Durable || t.AutoDelete
	if t.Internal || t.Owner != "" || isTemporary && (verb == "create" || verb == "bind") {
		return
	}
	e := audit.Event{Vhost: t.Namespace, Action: "topic." + verb, Object: t.Name, Details: details}
	if t.IsQueue() || t.Arguments != nil {
		e.Action = "queue." + verb
	}
	if isTemporary {
		e.Mode = audit.Bounded
	}
	audit.From(ctx).Record(e, err)
}

func (s *Spec) auditDetails() audit.Details {
	return audit.Details{"partitions": s.Partitions, "settings": s.Config}
}
