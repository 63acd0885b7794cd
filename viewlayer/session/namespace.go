package session

import (
	"context"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/prefix"
)

// Namespaces returns the namespaces with sessions or retained messages. A name may appear twice.
func (v *View) Namespaces() []string {
	return append(prefix.Namespaces(v.store, sessionPrefix), prefix.Namespaces(v.store, retainedPrefix)...)
}

// DeleteNamespace removes the sessions, shared subscriptions and retained messages of a namespace,
// and publishes no will. Each step is conditional on the argument "only". After an error it may be
// called again.
func (v *View) DeleteNamespace(ctx context.Context, namespace string, only logstore.Condition) error {
	scope := scoped(namespace, "")
	for v.anyUnder(sessionPrefix + scope) {
		ids := v.firstSessions(namespace)
		if err := v.tryInParallel(len(ids), func(i int) error { return v.deleteSession(ctx, ids[i], only) }); err != nil {
			return err
		}
	}
	for _, kind := range []string{filterPrefix, groupPrefix, retainedPrefix} {
		if err := prefix.Remove(ctx, v.store, kind+scope, only, nil); err != nil {
			return err
		}
	}
	return prefix.Remove(ctx, v.store, largePrefix+scope, only, func(value []byte) []logstore.Op {
		if sh, err := logstore.ParseShardValue(value); err == nil {
			return []logstore.Op{logstore.DropShard(sh)}
		}
		return nil
	})
}

// firstSessions returns a bounded number of a namespace's sessions.
func (v *View) firstSessions(namespace string) (ids []sessionID) {
	for client := range v.Clients(namespace) {
		if ids = append(ids, sessionID(scoped(namespace, client))); len(ids) == sweepMax {
			break
		}
	}
	return ids
}

// deleteSession removes an offline session. For a connected session, it only disconnects the owner.
func (v *View) deleteSession(ctx context.Context, id sessionID, only logstore.Condition) error {
	s, err := v.stored(id)
	if err != nil {
		return err
	}
	if s == nil {
		return prefix.Remove(ctx, v.store, id.key(""), only, nil)
	}
	return v.deleteStored(ctx, s, only)
}

// deleteStored is like deleteSession, if the session is unchanged since it was read.
func (v *View) deleteStored(ctx context.Context, s *stored, only ...logstore.Condition) error {
	txn := logstore.Txn{If: append(only, s.unchanged()), Wait: logstore.Relaxed, FreesSpace: true}
	if s.owner != "" {
		s.hasWill = false
		txn.Do = v.suspendOps(s.id, s.header)
	} else {
		txn.Do, _ = v.cleanupOps(s, true)
		txn.Do = append(txn.Do, logstore.Remove(s.id.dueKey(s.due)))
	}
	if _, err := v.store.Commit(ctx, txn); err != nil {
		return err
	}
	v.mu.RLock()
	connected := v.online[s.id]
	v.mu.RUnlock()
	if connected != nil {
		connected.checkOwner() // other nodes watch the owner keys
	}
	return nil
}
