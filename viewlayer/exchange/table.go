package exchange

import (
	"bytes"
	"errors"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// table is an immutable snapshot of the exchanges and bindings, so Route reads it without a lock.
// Its successor shares all unchanged parts with it.
type table struct {
	version *Version
	byKey   frozen[*exchange] // by their keys in the store
	byID    frozen[*exchange]
	tries   frozen[*node] // the bindings, by the id of their source
}

// Version names one state of all exchanges and bindings. Versions are never reused.
type Version struct{ stamp []byte }

// Unchanged is the condition that no exchange or binding has changed since this version.
func (v *Version) Unchanged() logstore.Condition { return logstore.KeyUnchanged(versionKey, v.stamp) }

// IsOutdated reports whether this node already knows of a change since the version.
func (r *Router) IsOutdated(v *Version) bool {
	stamp, _ := r.store.Get(versionKey)
	return !bytes.Equal(stamp, v.stamp)
}

// Stamp returns a value that changes with each change of an exchange or binding. Anything listed
// after the call is at least as new. The caller must not modify it.
func (r *Router) Stamp() []byte {
	stamp, _ := r.store.Get(versionKey)
	return stamp
}

// destination is a queue or exchange that bindings lead to.
type destination struct {
	id, name   string
	isExchange bool
	// queue is nil for an exchange, and for a queue that was gone when its binding was loaded. The
	// topic is looked up only once; Topic.Latest has its later settings and partitions.
	queue *topic.Topic
	// bindings holds the stored bindings by their keys. The mirror's lock guards it.
	bindings map[string][]byte
	// afterUnbound has the functions of Router.AfterUnbound, under the same lock.
	afterUnbound []func()
}

// mirror builds tables from the changes of the store's keys.
type mirror struct {
	mu           sync.Mutex
	watcher      *logstore.Watcher
	next         table
	destinations map[string]*destination           // by id
	sources      map[string]int                    // the number of bindings, by the id of their source
	watches      map[string]map[*bindingWatch]bool // by the keys of the bindings
	incomplete   bool                              // a key was unreadable; a later version may have written it
}

// restart empties the mirror. The new watcher begins with all keys that exist.
func (m *mirror) restart(s *logstore.Store) {
	for _, d := range m.destinations {
		m.forget(d)
	}
	for key := range m.watches {
		m.endWatches(key)
	}
	m.watches = map[string]map[*bindingWatch]bool{}
	m.watcher, m.next, m.incomplete = s.Watch(routingPrefix), table{version: &Version{}}, false
	m.destinations, m.sources = map[string]*destination{}, map[string]int{}
}

// Refresh makes Route see every change that this node's store has applied. Only the changes of
// other nodes need it.
func (r *Router) Refresh() { r.inspect(func(*mirror) {}) }

// inspect brings mirror and table up to date, and calls f with the mirror's lock held.
func (r *Router) inspect(f func(*mirror)) {
	m := &r.mirror
	m.mu.Lock()
	defer m.mu.Unlock()
	for {
		e, ok, err := m.watcher.Poll()
		if errors.Is(err, logstore.ErrWatchLagged) {
			m.restart(r.store)
			continue
		}
		if !ok {
			break
		}
		if err := m.apply(e, r.topics); err != nil {
			m.incomplete = true
			r.log.Warnf("ignoring the unreadable exchange or binding at key %q: %v", e.Key, err)
		}
	}
	r.table.Store(new(m.next))
	f(m)
}

func (m *mirror) apply(e logstore.Event, topics *topic.Catalog) error {
	switch {
	case e.Key == versionKey:
		m.next.version = &Version{e.Value}
	case strings.HasPrefix(e.Key, exchangePrefix):
		return m.applyExchange(e, topics.Store())
	case strings.HasPrefix(e.Key, bindingPrefix) && len(e.Key) == bindingKeyLength:
		if err := m.removeBinding(e.Key); err != nil || e.Removed {
			return err
		}
		return m.addBinding(e.Key, e.Value, topics)
	}
	return nil
}

func (m *mirror) applyExchange(e logstore.Event, s *logstore.Store) error {
	t := &m.next
	if old := t.byKey.get(e.Key); old != nil {
		t.byKey, t.byID = t.byKey.without(e.Key), t.byID.without(old.id)
	}
	if e.Removed {
		return nil
	}
	x, err := decodeExchange(e.Value)
	if err == nil && x.Type == Delayed {
		err = x.attachInbox(s)
	}
	if err == nil {
		t.byKey, t.byID = t.byKey.with(e.Key, x), t.byID.with(x.id, x)
	}
	return err
}

func (m *mirror) addBinding(key string, raw []byte, topics *topic.Catalog) error {
	b, paths, c, err := loadBinding(raw)
	if err != nil {
		return err
	}
	source, id := bindingEnds(key)
	d := m.destinations[id]
	if d == nil {
		d = &destination{id: id, name: b.Destination, isExchange: b.ToExchange, bindings: map[string][]byte{}}
		if !b.ToExchange {
			d.queue, err = topics.FindID(topic.ID([]byte(id)))
			if err != nil && !errtype.Is[*topic.UnknownIDError](err) {
				return err
			}
		}
		m.destinations[id] = d
	}
	d.bindings[key] = raw
	m.count(source, paths, newTarget(key, d, c), +1)
	return nil
}

func (m *mirror) removeBinding(key string) error {
	source, id := bindingEnds(key)
	d := m.destinations[id]
	if d == nil || d.bindings[key] == nil {
		return nil
	}
	_, paths, c, err := loadBinding(d.bindings[key])
	if err != nil {
		return err
	}
	delete(d.bindings, key)
	m.endWatches(key)
	if len(d.bindings) == 0 {
		m.forget(d)
	}
	m.count(source, paths, newTarget(key, d, c), -1)
	return nil
}

func loadBinding(raw []byte) (b Binding, paths []path, c *condition, err error) {
	sourceType, b, err := decodeBinding(raw)
	if err == nil {
		paths, err = sourceType.paths(&b)
	}
	if err == nil && isConditional(raw) {
		c, err = sourceType.condition(&b)
	}
	return b, c.extend(paths), c, err
}

// count adds a binding to the trie of its source (delta is +1), or removes it (-1).
func (m *mirror) count(source string, paths []path, t target, delta int) {
	if m.sources[source] += delta; m.sources[source] == 0 {
		delete(m.sources, source)
	}
	root := m.next.tries.get(source)
	for _, p := range paths {
		root = root.changed(p, t, delta)
	}
	m.next.tries = withNode(m.next.tries, source, root)
}
