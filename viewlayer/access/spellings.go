package access

import (
	"slices"

	"github.com/polylog-broker/polylog/internal/extauth"
)

// A directory user keeps the directory's spelling as its name, so sessions and connection counts
// never depend on what a client has typed or an operator has stored. Rows apply in two ways:
//
//   - Rows under the user's own name apply in full, whatever their letter case.
//   - Rows under its other login names, or of a local user with a password whose name differs only
//     in case, may belong to another person. They restrict the user, and grant nothing.

// spelling is a name under which the table has rows for an identity.
type spelling struct {
	name          string
	onlyRestricts bool
}

// indexSpelling updates rows.capitalized after a change of a principal's rows.
func (r *rows) indexSpelling(name string) {
	folded := extauth.Fold(name)
	if folded == name {
		return
	}
	names := slices.DeleteFunc(r.capitalized[folded], func(known string) bool { return known == name })
	if r.hasPrincipal(name) {
		names = append(names, name)
		slices.Sort(names)
	}
	r.capitalized[folded] = names
	if len(names) == 0 {
		delete(r.capitalized, folded)
	}
}

func (r *rows) hasPrincipal(name string) bool {
	_, isUser := r.users.Get(name)
	return isUser || r.held[name] != nil
}

// directoryNames returns the names of a directory user, and nil for any other identity.
func (t *Table) directoryNames(id *Identity) []string {
	if id.Kind() == ExternalIdentity {
		if features, _ := t.opts.Backends.Features(&id.External.User); features.Directory {
			return id.External.Names()
		}
	}
	return nil
}

// spellingsOf returns the identity's name, and then the other names whose rows apply to it.
func (t *Table) spellingsOf(r *rows, id *Identity) []spelling {
	all := []spelling{{name: id.Name}}
	for _, name := range t.directoryNames(id) {
		folded := extauth.Fold(name)
		for _, stored := range append([]string{folded}, r.capitalized[folded]...) {
			s := spelling{stored, !id.External.HasName(stored) || t.hasPassword(r, stored)}
			if r.hasPrincipal(stored) && !isReserved(stored) && !slices.Contains(all, s) {
				all = append(all, s)
			}
		}
	}
	return all
}

// storedUsersOf returns the stored users that represent an external user.
func (t *Table) storedUsersOf(r *rows, id *Identity) (users []*User) {
	for _, s := range t.spellingsOf(r, id) {
		if u := t.user(r, s.name); u != nil && !s.onlyRestricts {
			users = append(users, u)
		}
	}
	return users
}

// stripeFor returns the stripe whose generation rises when the rows of an identity change.
func (t *Table) stripeFor(id *Identity) int {
	stripe := stripeOf(id.Name)
	if slices.ContainsFunc(t.directoryNames(id), func(name string) bool { return stripeOf(name) != stripe }) {
		return everyChange
	}
	return stripe
}

// Aliases returns the names whose limits and quotas apply to a directory user. It returns nil for
// other principals.
func (p *Principal) Aliases() []string {
	if !p.features.Directory {
		return nil
	}
	names := p.id.External.Names()
	for _, s := range p.current().spellings {
		names = append(names, s.name)
	}
	return names
}

// HasName reports whether a name refers to the principal. A directory user has several.
func (p *Principal) HasName(name string) bool {
	if name == p.id.Name || !p.features.Directory {
		return name == p.id.Name
	}
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	stored, user := p.table.user(p.table.rows, name), p.id.External
	switch {
	case name == "" || isReserved(name):
		return false
	case user.HasName(name):
		return stored == nil || stored.AcceptsTokens()
	}
	return stored == nil && name == user.Alias // the login has proved that the name matches no other entry
}
