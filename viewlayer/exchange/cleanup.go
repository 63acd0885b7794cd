package exchange

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A queue or exchange may have more bindings than one transaction can remove. So it is deleted
// first, which stops new bindings, and its bindings follow before the client gets its response.
// Sweep finishes the work if the node fails in between.

// removedAtOnce keeps a transaction small enough to be accepted on a full disk.
const removedAtOnce = 512

// delete deletes an exchange under some conditions, and then its bindings.
func (r *Router) delete(ctx context.Context, x *exchange, only ...logstore.Condition) error {
	txn := logstore.Txn{
		If:         append(only, x.exists()),
		Do:         []logstore.Op{logstore.Remove(x.key()), logstore.Remove(stampPrefix + x.id)},
		FreesSpace: true,
	}
	r.deletingExchange(&txn, x)
	r.keepCutoverRoutes(&txn, x.Namespace)
	err := r.commit(ctx, txn)
	x.audit(ctx, "delete", nil, err)
	if err != nil {
		return err
	}
	return r.removeBindings(ctx, r.bindingsOf(x.id))
}

// bindingsOf returns the keys of the bindings from and to an exchange or queue.
func (r *Router) bindingsOf(id string) (keys []string) {
	r.inspect(func(m *mirror) {
		if d := m.destinations[id]; d != nil {
			keys = slices.Sorted(maps.Keys(d.bindings))
		}
	})
	r.store.Scan(bindingPrefix+id, func(key string, _ []byte) bool {
		keys = append(keys, key)
		return true
	})
	return keys
}

// removeBindings removes bindings, and then the auto-delete exchanges that are left without any.
func (r *Router) removeBindings(ctx context.Context, keys []string, only ...logstore.Condition) error {
	sources := map[string]bool{}
	for chunk := range slices.Chunk(keys, removedAtOnce) {
		txn := logstore.Txn{If: slices.Clip(only), FreesSpace: true}
		for _, key := range chunk {
			txn.Do = append(txn.Do, logstore.Remove(key))
			source, _ := bindingEnds(key)
			sources[source] = true
		}
		r.keepRoutesOver(&txn, chunk)
		if err := r.commit(ctx, txn); err != nil {
			return err
		}
		r.Refresh()
	}
	for _, id := range slices.Sorted(maps.Keys(sources)) {
		if err := r.autoDelete(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// autoDelete deletes an auto-delete exchange that once had a binding and has none now. A
// topic's route.exchange stays, and Sweep deletes it when no topic names it any more.
func (r *Router) autoDelete(ctx context.Context, id string) error {
	x := r.table.Load().byID.get(id)
	if x == nil || !x.AutoDelete {
		return nil
	}
	return update.Run(ctx, r.store, update.CallerCaughtUp, func() error {
		stamp, inUse := r.usage(x)
		now, err := r.find(x.Namespace, x.Name) // a policy may have changed its value
		if stamp == nil || inUse || err != nil || now.id != id {
			return nil
		}
		if routed, err := r.isRoutedTo(now); routed || err != nil {
			return err
		}
		return r.delete(ctx, now, logstore.KeyUnchanged(stampPrefix+id, stamp))
	})
}

// deleteTransient deletes the exchanges that are not durable, unless a topic needs them.
func (r *Router) deleteTransient(ctx context.Context) error {
	needed, err := r.neededAfterRestart()
	if err != nil {
		return err
	}
	for _, x := range r.table.Load().byID.all {
		if x.Durable || needed.exchanges[x.id] || needed.deadLetterTargets[x.id] {
			continue
		}
		// A conflict means that the exchange was auto-deleted with an earlier one.
		if err := r.delete(ctx, x); err != nil && !errors.Is(err, logstore.ErrConflict) {
			return err
		}
	}
	return nil
}

// Sweep removes the bindings whose source or destination is gone, and the auto-delete exchanges
// that have lost their last binding. These exist only if a deletion was interrupted or was made by
// a release without exchanges, or if a topic has stopped routing.
func (r *Router) Sweep(ctx context.Context) (failed error) {
	r.forgetRoutes() // every node sweeps, while only one deletes a vhost
	gone, deletedQueues := r.deletedEnds()
	for _, id := range gone {
		failed = cmp.Or(failed, r.removeBindings(ctx, r.bindingsOf(id)))
	}
	for _, t := range deletedQueues {
		if err := r.UnbindAll(ctx, t); !errors.Is(err, logstore.ErrConflict) {
			failed = cmp.Or(failed, err)
		}
	}
	t := r.table.Load()
	for id := range t.byID.all {
		if t.tries.get(id) == nil {
			failed = cmp.Or(failed, r.autoDelete(ctx, id))
		}
	}
	return failed
}

// deletedEnds returns the ids of the exchanges and queues that are gone and still have bindings.
// It returns the deleted queues whose topics stay separately.
func (r *Router) deletedEnds() (ids []string, deletedQueues []*topic.Topic) {
	var queues []string
	r.inspect(func(m *mirror) {
		for id := range m.sources {
			// The stamp is removed with its exchange, and is there even if the exchange is unreadable.
			if _, exists := r.store.Get(stampPrefix + id); !exists {
				ids = append(ids, id)
			}
		}
		for id, d := range m.destinations {
			if !d.isExchange {
				queues = append(queues, id)
			} else if m.next.byID.get(id) == nil && !m.incomplete {
				ids = append(ids, id)
			}
		}
	})
	for _, id := range queues {
		if t, err := r.topics.FindID(topic.ID([]byte(id))); errtype.Is[*topic.UnknownIDError](err) {
			ids = append(ids, id)
		} else if err == nil && t.IsDeletedQueue() {
			deletedQueues = append(deletedQueues, t)
		}
	}
	return ids, deletedQueues
}

// Creating implements topic.Dependent: a new queue has no bindings.
func (r *Router) Creating(*topic.Topic) []logstore.Op { return nil }

// Deleting implements topic.Dependent: the bindings are removed afterwards, by Deleted.
func (r *Router) Deleting(t *topic.Topic) (ops []logstore.Op) {
	if r.PairedWith(t) != "" {
		ops = append(r.rememberTopic(t), logstore.Remove(pairedKey(t.Namespace, t.ID)))
	}
	if _, wasPaired := r.store.Get(unpairedKey(t)); wasPaired {
		ops = append(ops, logstore.Remove(unpairedKey(t)))
	}
	return ops
}

// Deleted implements topic.Dependent: it removes the bindings to the queue.
func (r *Router) Deleted(t *topic.Topic) {
	if err := r.removeBindings(context.Background(), r.bindingsOf(idText(t.ID))); err != nil {
		r.log.Warnf("cannot remove the bindings of deleted queue '%s' in vhost '%s'; will retry: %v", t.Name, t.Namespace, err)
	}
}

// UnbindAll removes the bindings to a deleted queue whose topic stays. The error matches
// logstore.ErrConflict if the topic has changed, because the bindings may then be a new queue's.
func (r *Router) UnbindAll(ctx context.Context, t *topic.Topic) error {
	return r.removeBindings(ctx, r.bindingsOf(idText(t.ID)), t.Unchanged())
}
