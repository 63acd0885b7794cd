package exchange

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/viewlayer/internal/recent"
)

// Count is what clients have published to an exchange on this node.
type Count struct {
	Namespace, Name string
	In              int64 // messages
	Out             int64 // their copies in queues, including those routed through other exchanges
}

// counts holds a counter for each exchange that was published to. The key is the exchange's id, so
// that a new exchange of the same name begins at 0. A predeclared exchange uses its store key
// instead.
type counts struct {
	mu  sync.RWMutex
	all map[string]*counter
}

type counter struct {
	namespace, name string
	in, out         atomic.Int64
}

// appendCountKey reports false if the exchange does not exist.
func (r *Router) appendCountKey(dst []byte, namespace string, name []byte) ([]byte, bool) {
	key := appendExchangeKey(dst, namespace, name)
	if IsPredeclared(borrow(name)) {
		return key, true
	}
	if x := r.table.Load().byKey.get(borrow(key)); x != nil {
		return append(dst, x.id...), true
	}
	return nil, false
}

// counterOf returns nil if the exchange does not exist, or has no counter and must not get one.
func (r *Router) counterOf(namespace string, name []byte, create bool) *counter {
	var capacity [128]byte
	key, exists := r.appendCountKey(capacity[:0], namespace, name)
	if !exists {
		return nil
	}
	cs := &r.counts
	cs.mu.RLock()
	c := cs.all[string(key)]
	cs.mu.RUnlock()
	if c != nil || !create {
		return c
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c = cs.all[string(key)]; c == nil {
		r.forgetCounts(2, func(string) bool { return true }) // check more entries than are added, so that deleted exchanges cannot accumulate
		c = (&counter{namespace: namespace, name: string(name)})
		if cs.all == nil {
			cs.all = map[string]*counter{}
		}
		cs.all[string(key)] = c
	}
	return c
}

// forgetCounts checks the given number of counters, and drops those whose exchange or namespace was
// deleted. The caller holds the lock.
func (r *Router) forgetCounts(most int, exists func(namespace string) bool) {
	t := r.table.Load()
	for key, c := range r.counts.all {
		if most--; most < 0 {
			return
		}
		if !exists(c.namespace) || !IsPredeclared(c.name) && t.byID.get(key) == nil {
			delete(r.counts.all, key)
		}
	}
}

// CountPublished counts a batch of messages to an exchange, and their copies in queues.
func (r *Router) CountPublished(namespace string, name []byte, in, out int) {
	if c := r.counterOf(namespace, name, true); c != nil {
		c.in.Add(int64(in))
		c.out.Add(int64(out))
	}
}

// CountOf returns the count of one exchange.
func (r *Router) CountOf(namespace, name string) Count {
	if c := r.counterOf(namespace, []byte(name), false); c != nil {
		return c.load()
	}
	return Count{Namespace: namespace, Name: name}
}

func (c *counter) load() Count { return Count{c.namespace, c.name, c.in.Load(), c.out.Load()} }

// Counts returns the counts of the exchanges that were published to. It forgets those of the
// namespaces that do not exist.
func (r *Router) Counts(exists func(namespace string) bool) (all []Count) {
	r.counts.mu.Lock()
	defer r.counts.mu.Unlock()
	r.forgetCounts(len(r.counts.all), exists)
	for _, c := range r.counts.all {
		all = append(all, c.load())
	}
	return all
}

// ForgetCounts drops the counts and the recent publishes of a deleted namespace.
func (r *Router) ForgetCounts(namespace string) {
	r.publishes.Forget(namespace)
	r.Counts(func(other string) bool { return other != namespace })
}

// CountExchanges returns how many exchanges Exchanges would return, without reading them.
func (r *Router) CountExchanges(namespace string) int {
	n := 1 + r.store.Count(exchangeKey(namespace, ""))
	for name := range predeclared {
		if _, isStored := r.store.Get(exchangeKey(namespace, name)); !isStored {
			n++
		}
	}
	return n
}

// Tally batches the counts of a publisher that routes one message at a time, so that a message
// costs no lock and no map lookup. It serves one goroutine and namespace. The zero value is empty.
type Tally struct{ entries []tallyEntry }

type tallyEntry struct {
	name    []byte
	in, out int
	recent  recent.Batch
}

const tallyMax = 16

func (t *Tally) add(r *Router, namespace string, name []byte, queues int) *tallyEntry {
	for i := range t.entries {
		if e := &t.entries[i]; bytes.Equal(e.name, name) {
			e.in, e.out = e.in+1, e.out+queues
			return e
		}
	}
	if len(t.entries) == tallyMax {
		t.Flush(r, namespace)
	}
	n := len(t.entries)
	var spare []byte // reuse the buffer of an earlier entry at this index
	if n < cap(t.entries) {
		spare = t.entries[:n+1][n].name[:0]
	}
	t.entries = append(t.entries, tallyEntry{name: append(spare, name...), in: 1, out: queues})
	return &t.entries[n]
}

// Flush adds the counts to the router.
func (t *Tally) Flush(r *Router, namespace string) {
	for _, e := range t.entries {
		r.CountPublished(namespace, e.name, e.in, e.out)
	}
	t.entries = t.entries[:0]
}
