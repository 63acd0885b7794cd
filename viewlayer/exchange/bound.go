package exchange

import (
	"context"
	"strings"

	"github.com/polylog-broker/polylog/logstore/keywatch"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// IsBound reports whether an exchange has a binding to the topic.
func (r *Router) IsBound(t *topic.Topic) bool { return len(r.bindingsOf(idText(t.ID))) > 0 }

// IsBoundToTopicExchange reports whether the topic has a binding to amq.topic.
func (r *Router) IsBoundToTopicExchange(t *topic.Topic) (found bool) {
	var scratch Route
	source := scratch.lookUp(r.table.Load(), t.Namespace, topicExchange).id
	prefix := bindingPrefix + source + idText(t.ID)
	key, _, _ := r.store.Seek(prefix)
	return source != "" && strings.HasPrefix(key, prefix)
}

// AfterUnbound calls f once when the topic may have no binding any more. That happens at the latest
// when the topic is deleted. Changes on other nodes are seen only while Follow runs. f runs under
// the router's lock, so it must not block or call the router.
func (r *Router) AfterUnbound(t *topic.Topic, f func()) {
	r.inspect(func(m *mirror) {
		if d := m.destinations[idText(t.ID)]; d != nil {
			d.afterUnbound = append(d.afterUnbound, f)
		} else {
			f()
		}
	})
}

type bindingWatch struct{ lost func() }

// WatchBinding calls lost once when a binding to the topic is removed, even if an equal one follows
// at once. It also does so if the binding is not there, or if the router has fallen so far behind
// that it cannot tell. The rules for lost are those of AfterUnbound.
func (r *Router) WatchBinding(t *topic.Topic, b Binding, lost func()) (stop func()) {
	var key string
	if source, err := r.find(b.Namespace, b.Source); err == nil {
		key = bindingKey(source.id, idText(t.ID), &b)
	}
	w := &bindingWatch{lost}
	r.inspect(func(m *mirror) {
		if d := m.destinations[idText(t.ID)]; d == nil || d.bindings[key] == nil {
			lost()
			return
		}
		if m.watches[key] == nil {
			m.watches[key] = map[*bindingWatch]bool{}
		}
		m.watches[key][w] = true
	})
	return func() {
		m := &r.mirror
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.watches[key], w)
		if len(m.watches[key]) == 0 {
			delete(m.watches, key)
		}
	}
}

// endWatches notifies a binding's watchers that the binding is lost, and removes them.
func (m *mirror) endWatches(key string) {
	for w := range m.watches[key] {
		w.lost()
	}
	delete(m.watches, key)
}

// forget drops a destination, and runs its afterUnbound callbacks.
func (m *mirror) forget(d *destination) {
	delete(m.destinations, d.id)
	for _, f := range d.afterUnbound {
		f()
	}
	d.afterUnbound = nil
}

// Follow applies other nodes' changes as they arrive, until ctx ends or the store closes.
func (r *Router) Follow(ctx context.Context) {
	keywatch.Notify(ctx, r.store, versionKey, r.Refresh)
}
