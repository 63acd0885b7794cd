package access

import (
	"context"
	"strings"

	"github.com/polylog-broker/polylog/logstore"
)

// WhileDeleting returns the condition that a vhost is still between DeleteVhost and ForgetVhost. It
// reports false if the vhost is not.
func (t *Table) WhileDeleting(name string) (_ logstore.Condition, ok bool) {
	t.read(func(r *rows) { ok = r.vhosts[name] != nil && r.vhosts[name].Deleting && !t.fixed.vhosts[name] })
	return logstore.KeyIs(vhostPrefix+name, encode(Vhost{Deleting: true})), ok
}

// WhileAbsent returns the condition that no vhost has a name. It reports false if one has.
func (t *Table) WhileAbsent(name string) (_ logstore.Condition, ok bool) {
	_, found := t.Vhost(name)
	return logstore.KeyAbsent(vhostPrefix + name), !found
}

// OnVhostDeleted has every node call forget when a deletion begins, and again when it frees the
// name. No caller sees a new vhost of that name earlier. forget must not use the table.
func (t *Table) OnVhostDeleted(forget func(name string)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetVhost = forget
}

// noteDeletion calls forgetVhost if the change deletes a vhost, or begins to. It runs after each
// change is applied. The caller holds t.mu.
func (t *Table) noteDeletion(e logstore.Event) {
	name, isVhost := strings.CutPrefix(e.Key, vhostPrefix)
	if v := t.rows.vhosts[name]; isVhost && t.forgetVhost != nil && (v == nil || v.Deleting) {
		t.forgetVhost(name)
	}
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
