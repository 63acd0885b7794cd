package links

import (
	"fmt"

	"github.com/polylog-broker/polylog/gateway/migration/importstate"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/policy"
)

// A link that is stopped during a migration collects copies of the messages that the importer
// forwards. A paused link has no connection to identify its remote, so the operator decides.

const replayReason = "it was stopped during a migration, so if it connects to that migration's source, its backlog repeats messages; " +
	"run 'polylog link delete', or 'polylog link resume -force'"

// migratingVhost returns the vhost whose migration the link would duplicate if its remote were the
// source, or "". It needs only the definition.
func (r *Runner) migratingVhost(l *link) string {
	switch {
	case l.err != nil, l.raw == nil, l.IsImported, l.kind == Upstream: // the link has no backlog
		return ""
	case l.kind == Bridge:
		if importstate.IsJoined(r.b.Store, l.Vhost) {
			return l.Vhost
		}
		return ""
	}
	for _, ends := range [][2]*end{{&l.from, &l.to}, {&l.to, &l.from}} {
		for _, u := range ends[0].uris {
			if !importstate.IsJoined(r.b.Store, u.vhost) || r.isLocal(u) {
				continue
			}
			if peer := r.peerAt(&l.plan, u, ends[1]); peer != nil && r.mayDuplicate(peer) {
				return u.vhost
			}
		}
	}
	return ""
}

// PreventReplays runs before the migration of the call's vhost ends. It pauses the links that could
// repeat the migration's messages, and makes them fail CheckReplay.
func PreventReplays(c *api.Call, all []Status) error {
	for _, listed := range all {
		isBlocked := listed.Peer != nil && listed.Peer.IsBlocked
		if listed.Migrating != c.Vhost || listed.State != Paused && !isBlocked {
			continue
		}
		p := policy.Parameter{Vhost: listed.Vhost, Component: listed.Component, Name: listed.Name}
		p.Value = c.Policies().Parameter(p)
		s, raw := readState(c.Store, p)
		if s.MayReplay || s.Of != digest(p.Value) {
			continue
		}
		s.Paused, s.MayReplay = true, true
		txn := logstore.Txn{If: []logstore.Condition{logstore.KeyIs(keyOf(statePrefix, p), raw)}, Do: storing(c, p, s), FreesSpace: true}
		if _, err := c.Store.Commit(c.Ctx, txn); err != nil {
			return fmt.Errorf("pausing the link '%s': %w", p.Name, err)
		}
	}
	return nil
}

// CheckReplay returns an error if resuming a link could repeat the messages of a migration.
func CheckReplay(store *logstore.Store, p policy.Parameter) error {
	if s, _ := readState(store, p); s.MayReplay {
		return api.BadRequest("cannot resume the link '%s': %s", p.Name, replayReason)
	}
	return nil
}
