package access

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
)

// WhileDeleting returns the condition that a vhost is still between DeleteVhost and ForgetVhost. It
// reports false if the vhost is not.
func (t *Table) WhileDeleting(name string) (_ logstore.Condition, ok bool) {
	t.read(func(r *rows) { ok = r.vhosts[name] != nil && r.vhosts[name].Deleting && !t.fixed.vhosts[name] })
	return logstore.KeyIs(vhostPrefix+name, encode(Vhost{Deleting: true})), ok
}

// RevivedVhosts returns the vhosts that are marked as deleted, though the settings file names them.
func (t *Table) RevivedVhosts() (names []string) {
	t.read(func(r *rows) {
		for name := range t.fixed.vhosts {
			if v := r.vhosts[name]; v != nil && v.Deleting {
				names = append(names, name)
			}
		}
	})
	return names
}

// UnmarkVhost takes the mark from a vhost of RevivedVhosts, and leaves its content and grants. The
// mark would otherwise delete newer data once the vhost leaves the file, or another node leads.
func (t *Table) UnmarkVhost(ctx context.Context, name string) error {
	return t.change(ctx, "", func(e *edit) error {
		if v := e.rows.vhosts[name]; v != nil && v.Deleting {
			e.remove(vhostPrefix + name)
		}
		return nil
	})
}
