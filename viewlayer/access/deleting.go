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

// UnmarkFixedVhosts ends the deletion of each vhost that the settings file names, and leaves what
// it still has. The mark would otherwise delete newer data once the vhost leaves the file.
func (t *Table) UnmarkFixedVhosts(ctx context.Context) error {
	var marked []string
	t.read(func(r *rows) { marked = t.markedFixed(r) })
	if len(marked) == 0 {
		return nil // change would ask the cluster
	}
	return t.change(ctx, "", func(e *edit) error {
		for _, name := range t.markedFixed(e.rows) {
			e.remove(vhostPrefix + name)
		}
		return nil
	})
}

func (t *Table) markedFixed(r *rows) (names []string) {
	for name := range t.fixed.vhosts {
		if v := r.vhosts[name]; v != nil && v.Deleting {
			names = append(names, name)
		}
	}
	return names
}
