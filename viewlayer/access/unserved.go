package access

import (
	"context"
	"maps"
	"slices"
)

// A vhost that is removed from the settings file is unserved: it leaves the table, but keeps its
// data.

// UnservedVhosts returns the unserved vhosts that have content or grants, sorted by name. It omits
// a vhost that is being deleted.
func (t *Table) UnservedVhosts(withContent []string) []string {
	names := slices.Clone(withContent)
	t.read(func(r *rows) {
		for _, byVhost := range r.held {
			names = slices.AppendSeq(names, maps.Keys(byVhost))
		}
		names = slices.DeleteFunc(names, func(name string) bool { return r.vhosts[name] != nil || t.fixed.vhosts[name] })
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// DeleteUnservedVhost is DeleteVhost for a name from UnservedVhosts. It stores what SetVhost and
// DeleteVhost would leave, without serving the vhost in between.
func (t *Table) DeleteUnservedVhost(ctx context.Context, by, name string) error {
	return t.deleteVhost(ctx, by, name, true)
}
