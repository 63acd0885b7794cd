package access

import "github.com/polylog-broker/polylog/logstore"

// WhileDeleting returns the condition that a vhost is still between DeleteVhost and ForgetVhost. It
// reports false if the vhost is not.
func (t *Table) WhileDeleting(name string) (_ logstore.Condition, ok bool) {
	t.read(func(r *rows) { ok = r.vhosts[name] != nil && r.vhosts[name].Deleting && !t.fixed.vhosts[name] })
	return logstore.KeyIs(vhostPrefix+name, encode(Vhost{Deleting: true})), ok
}
