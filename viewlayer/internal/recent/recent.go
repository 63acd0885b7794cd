// Package recent remembers which routing keys AMQP and STOMP clients have recently published to
// each exchange (docs/internals/cutover.md#recent-publishes). The memory is bounded. When it is
// full, it marks the exchange as incomplete and evicts nothing, so that a flood of new keys cannot
// displace the key of a producer that has switched to Kafka.
//
// This file has one node's memory, and snapshot.go stores it in the log.
package recent

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	keysMax  = 256    // keys per exchange
	totalMax = 10_000 // keys per node, over all vhosts
	// Beyond totalMax, a vhost still gets vhostShare keys, until the node has sharesMax.
	vhostShare, sharesMax = 1_000, 50_000
	lifeMax               = 7 * 24 * time.Hour
)

// Publish is the latest publish with one routing key. Nodes exchange it as JSON.
type Publish struct {
	Vhost, Exchange   string
	Key               []byte
	User, ContentType string
	Last              int64 // Unix seconds
	// Omitted marks an entry without a key, which stands for the keys that did not fit.
	Omitted bool `json:",omitempty"`
}

type place struct{ vhost, exchange string }

// Memory holds one node's recent publishes. Any goroutine may call its methods.
type Memory struct {
	store      *logstore.Store
	now        func() time.Time
	node       string
	eraseAfter time.Duration // 0: no deadline

	mu        sync.RWMutex // guards exchanges, and serializes the changes of their sets of keys
	exchanges map[place]*exchange
	total     atomic.Int64
	vhosts    map[string]*atomic.Int64 // the number of keys per vhost; guarded by mu
}

// exchange has a map that is replaced and never changed, so that publishers read it without a lock.
type exchange struct {
	place
	keys    atomic.Pointer[keyMap]
	omitted atomic.Int64 // when a key last did not fit
	inVhost *atomic.Int64
}

type keyMap = map[string]*atomic.Pointer[Publish]

// New returns an empty memory. If eraseAfter is above 0, no key is kept for longer than that after
// its last publish.
func New(store *logstore.Store, now func() time.Time, node string, eraseAfter time.Duration) *Memory {
	return &Memory{store: store, now: now, node: node, eraseAfter: max(eraseAfter, 0), exchanges: map[place]*exchange{}, vhosts: map[string]*atomic.Int64{}}
}

// oldest returns the earliest time that is kept, if data may use a part of the erasure deadline.
func (m *Memory) oldest(parts time.Duration) int64 { return m.now().Add(-m.life(parts)).Unix() }

func (m *Memory) life(parts time.Duration) time.Duration {
	return min(lifeMax, cmp.Or(m.eraseAfter/parts, lifeMax))
}

// Batch notes one publisher's messages to one exchange, all with the time of its creation.
type Batch struct {
	m   *Memory
	x   *exchange
	now int64
}

// Begin returns a batch for the messages that a connection has just read.
func (m *Memory) Begin(vhost string, name []byte) Batch {
	m.mu.RLock()
	x := m.exchanges[place{vhost, string(name)}]
	m.mu.RUnlock()
	if x == nil {
		m.mu.Lock()
		x = m.exchangeAt(place{vhost, string(name)})
		m.mu.Unlock()
	}
	return Batch{m, x, m.now().Unix()}
}

// exchangeAt requires the write lock.
func (m *Memory) exchangeAt(at place) *exchange {
	x := m.exchanges[at]
	if x == nil {
		m.vhosts[at.vhost] = cmp.Or(m.vhosts[at.vhost], new(atomic.Int64))
		x = &exchange{place: at, inVhost: m.vhosts[at.vhost]}
		x.keys.Store(&keyMap{})
		m.exchanges[at] = x
	}
	return x
}

// IsZero reports whether the batch has not begun.
func (b *Batch) IsZero() bool { return b.x == nil }

// Note is on the publish path. It locks only for a new key that fits, and allocates at most twice
// per key and second (BenchmarkRememberingPublishes).
func (b *Batch) Note(key, contentType []byte, user func() string) {
	keys := *b.x.keys.Load()
	switch slot := keys[string(key)]; {
	case slot != nil:
		if old := slot.Load(); old.Last < b.now || old.ContentType == "" && len(contentType) > 0 {
			slot.Store(&Publish{old.Vhost, old.Exchange, old.Key, user(), string(contentType), b.now, false})
		}
	case b.m.hasCapacity(b.x, keys):
		b.m.add(Publish{b.x.vhost, b.x.exchange, slices.Clone(key), user(), string(contentType), b.now, false})
	case b.x.omitted.Load() < b.now:
		b.x.omitted.Store(b.now)
	}
}

func (m *Memory) hasCapacity(x *exchange, keys keyMap) bool {
	total := m.total.Load()
	return len(keys) < keysMax && (total < totalMax || x.inVhost.Load() < vhostShare && total < sharesMax)
}

// add leaves a known key unchanged.
func (m *Memory) add(p Publish) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x := m.exchangeAt(place{p.Vhost, p.Exchange})
	switch keys := *x.keys.Load(); {
	case !p.Omitted && keys[string(p.Key)] != nil:
	case p.Omitted || !m.hasCapacity(x, keys):
		x.omitted.Store(max(x.omitted.Load(), p.Last))
	default:
		slot := new(atomic.Pointer[Publish])
		slot.Store(new(p))
		keys = maps.Clone(keys)
		keys[string(p.Key)] = slot
		x.keys.Store(&keys)
		m.total.Add(1)
		x.inVhost.Add(1)
	}
}

// Forget drops a deleted vhost's publishes from the memory.
func (m *Memory) Forget(vhost string) {
	m.sweep(func(at place) bool { return at.vhost == vhost })
}

// sweep drops the expired keys, and all keys of the unwanted exchanges.
func (m *Memory) sweep(isUnwanted func(place) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	oldest := m.oldest(1)
	clear(m.vhosts)
	for at, x := range m.exchanges {
		old, unwanted := *x.keys.Load(), isUnwanted(at)
		keys := maps.Clone(old)
		maps.DeleteFunc(keys, func(_ string, slot *atomic.Pointer[Publish]) bool { return unwanted || slot.Load().Last < oldest })
		x.keys.Store(&keys)
		m.total.Add(int64(len(keys) - len(old)))
		x.inVhost.Add(int64(len(keys) - len(old)))
		if unwanted || len(keys) == 0 && x.omitted.Load() < oldest {
			delete(m.exchanges, at)
		} else {
			m.vhosts[at.vhost] = x.inVhost
		}
	}
}

// Own returns this node's publishes in a vhost, or in all if vhost is empty.
func (m *Memory) Own(vhost string) (all []Publish) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for at, x := range m.exchanges {
		if vhost != "" && at.vhost != vhost {
			continue
		}
		all = append(all, Publish{Vhost: at.vhost, Exchange: at.exchange, Last: x.omitted.Load(), Omitted: true})
		for _, slot := range *x.keys.Load() {
			all = append(all, *slot.Load())
		}
	}
	return since(m.oldest(1), all)
}

// All is like Own, but adds the snapshots of all nodes and the entries in current. It returns the
// latest entry of each key, sorted by vhost, exchange and key.
func (m *Memory) All(vhost string, current ...Publish) []Publish {
	all := append(m.Own(vhost), current...)
	for _, s := range m.snapshots(vhost) {
		all = append(all, s.entries...)
	}
	slices.SortStableFunc(all, func(a, b Publish) int { return cmp.Or(compare(a, b), cmp.Compare(b.Last, a.Last)) })
	return since(m.oldest(1), slices.CompactFunc(all, func(a, b Publish) bool { return compare(a, b) == 0 }))
}

func since(oldest int64, all []Publish) []Publish {
	return slices.DeleteFunc(all, func(p Publish) bool { return p.Last < oldest })
}

// compare puts an exchange's Omitted entry after its keys.
func compare(a, b Publish) int {
	switch byPlace := cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Exchange, b.Exchange)); {
	case byPlace != 0:
		return byPlace
	case a.Omitted == b.Omitted:
		return slices.Compare(a.Key, b.Key)
	case a.Omitted:
		return 1
	}
	return -1
}
