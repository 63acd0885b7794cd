package access

import (
	"errors"

	"github.com/polylog-broker/polylog/viewlayer/audit"
)

// Audit returns the audit trail of an identity.
func (t *Table) Audit(id Identity) audit.Trail {
	if t == nil {
		return audit.Trail{}
	}
	return audit.Trail{Log: t.opts.Audit, Actor: audit.Actor{User: id.Name, Address: id.Host, Protocol: id.Protocol}}
}

// Audit returns the principal's audit trail. The principal may be nil.
func (p *Principal) Audit() audit.Trail {
	if p == nil {
		return audit.Trail{}
	}
	return p.table.Audit(p.id)
}

func (t *Table) auditLogin(id Identity, vhost string, err error) {
	e := audit.Event{Vhost: vhost, Action: "login", Outcome: audit.Success, Mode: audit.Bounded}
	if err != nil {
		e.Outcome, e.Details = audit.Refused, audit.Details{"reason": err.Error()}
	}
	if errors.Is(err, ErrUndecided) {
		e.Outcome = audit.Failure
	}
	t.Audit(id).Add(e)
}

// audited records a refusal, and returns it. The action names the missing right, so that refused
// publishes cannot hide a refused deletion.
func (p *Principal) audited(e *RefusedError) error {
	details := audit.Details{"kind": e.Resource.kindName()}
	if e.Key != nil {
		details["key"] = *e.Key
	}
	p.Audit().Add(audit.Event{Vhost: p.vhost, Action: "access." + e.Right.String(), Object: e.Resource.Name, Outcome: audit.Refused, Details: details})
	return e
}
