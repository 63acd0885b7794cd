package access

// Two rules grant rights when no row exists: the default for anonymous clients, and an ACL file's
// patterns for users without a permission. This file records that a grant once existed, so that
// deleting it never adds rights (docs/internals/decisions/0122-taking-away-never-gives.md).

// hasAnonymousDefault reports whether anonymous clients still have all rights in the default vhost.
// The first row that allows them something replaces those rights permanently.
func (r *rows) hasAnonymousDefault() bool {
	if r.anonymousReplaced {
		return false
	}
	for _, g := range r.held[AnonymousName] {
		if g.permission != nil || len(g.acls.allowsByHost) > 0 {
			return false
		}
	}
	return true
}

// keepAnonymousReplaced records that a grant has replaced the default of anonymous clients. Every
// change calls it, because a grant can be deleted in several ways, and may date from an earlier
// release.
func (e *edit) keepAnonymousReplaced() {
	if !e.rows.anonymousReplaced && !e.rows.hasAnonymousDefault() {
		e.put(anonymousKey, true)
	}
}

// exemption stops a vhost's patterns from applying to a principal whose permission there was
// deleted. It is deleted with the user or vhost, and has no effect while the ACL file names the
// principal.
type exemption struct {
	Principal string `json:"principal"`
	Vhost     string `json:"vhost"`
}

func (x *exemption) holder() holder            { return holder{x.Principal, x.Vhost} }
func (x *exemption) prepare() error            { return nil }
func (x *exemption) index(g *grants, add bool) { g.exempt = add }

// keepExempt adds an exemption to a change that deletes a permission, if patterns would otherwise
// begin to apply.
func (e *edit) keepExempt(h holder) {
	if e.rows.of(Everyone, h.vhost).mqtt != nil && e.rows.of(h.principal, h.vhost).mqtt == nil {
		e.put(rowKey(exemptionPrefix, h.principal, h.vhost), exemption{h.principal, h.vhost})
	}
}
