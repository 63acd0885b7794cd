package access

import "context"

// Revocation is a remembered loss of rights (see revoking.go), as an export holds it. Without it a
// broker that imports the export would give those rights back.
type Revocation struct {
	Principal string
	// Vhost names the vhost whose MQTT patterns do not serve the principal. If it is empty, the
	// principal is AnonymousName, and has lost its default rights.
	Vhost string
}

// Revocations returns all of them.
func (t *Table) Revocations() (list []Revocation) {
	t.read(func(r *rows) {
		if r.anonymousReplaced {
			list = append(list, Revocation{Principal: AnonymousName})
		}
		for _, principal := range sortedKeys(r.held) {
			for _, vhost := range sortedKeys(r.held[principal]) {
				if r.of(principal, vhost).exempt {
					list = append(list, Revocation{principal, vhost})
				}
			}
		}
	})
	return list
}

// AddRevocation stores a revocation. The error is a *NotFoundError if its user or vhost is absent.
func (t *Table) AddRevocation(ctx context.Context, by string, x Revocation) error {
	return t.change(ctx, by, func(e *edit) error {
		h := holder{x.Principal, x.Vhost}
		switch {
		case x == Revocation{Principal: AnonymousName}:
			if !e.rows.anonymousReplaced {
				e.put(anonymousKey, true)
				e.say("permission.delete", h.vhost, h.principal, "revoked the default permissions of anonymous clients")
			}
		case !e.rows.of(h.principal, h.vhost).exempt:
			if err := e.checkHolder(h); err != nil {
				return err
			}
			e.put(rowKey(exemptionPrefix, h.principal, h.vhost), exemption(x))
			e.say("mqtt-rules.set", h.vhost, h.principal, "the MQTT patterns of vhost %s no longer apply to %s", quote(h.vhost), quote(h.principal))
		}
		return nil
	})
}

// CountPairedACLs counts the ACLs from before revision 4 that mean more than a new one of the same
// words would (see paired).
func (t *Table) CountPairedACLs() (n int) {
	t.read(func(r *rows) {
		for _, row := range r.byKey {
			if a, is := row.(*aclRow); is && a.effect != operations[a.Operation] {
				n++
			}
		}
	})
	return n
}
