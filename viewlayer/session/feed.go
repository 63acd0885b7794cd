package session

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// retryPause is the delay before a retry after a store error.
const retryPause = time.Second

// feed reads the new records of a shard once for all sessions of this node. It runs on one worker
// at a time (feeds.go), and never waits for a client.
type feed struct {
	source
	v         *View
	namespace string

	// feeds.mu guards these.
	holders int  // the feed is closed when its last holder leaves
	grown   bool // the shard has grown since the feed's last run began

	// The feed has not matched any record from begun on, so a cursor at that offset can go live
	// without missing a message. Every record before done was offered to the live cursors.
	begun, done atomic.Int64

	forWildcards atomic.Bool // the feed is among its namespace's wildcardFeeds
	trailed      atomic.Bool // a session could not accept the last page, so the next one is cached
	resting      atomic.Bool // a read has failed, and is retried after a pause
	losses       lossLog
}

// run offers one page, and reports whether there is more.
func (f *feed) run() (more bool) {
	v := f.v
	v.eachGroup(f.namespace, f.topic, func(g *group) { g.noteGrowth(f) })
	if f.resting.Load() {
		return false
	}
	more, err := f.dispatch()
	if isDamage(err) {
		err = f.skipDamage() // the store has logged it
	}
	v.untilRead.mark(f.of.ID)
	if partition.IsRemote(err) {
		f.rest(func() { v.awaitRemote(err, nil) })
	} else if err != nil && !errtype.Is[*logstore.UnknownShardError](err) && v.ctx.Err() == nil {
		v.opts.log.Warnf("reading topic '%s' for subscribers failed; will retry: %v", f.topic, err)
		f.rest(func() { v.pause(retryPause) })
	}
	return more
}

// rest pauses the feed until wait has returned, without occupying a worker.
func (f *feed) rest(wait func()) {
	f.resting.Store(true)
	f.v.spawn(func() {
		wait()
		f.resting.Store(false)
		f.v.shardsGrew([]logstore.Shard{f.shard})
	})
}

// skipUnread moves the feed to an offset if only groups hold it, because groups do their own
// reading.
func (f *feed) skipUnread(end int64) bool {
	v := f.v
	v.mu.RLock()
	defer v.mu.RUnlock()
	if message.HoldsAnyLevel(f.topic) ||
		len(v.readers[place{f.namespace, f.topic}])+len(v.readers[place{f.namespace, anyHome}]) > 0 {
		return false
	}
	f.begun.Store(end)
	f.done.Store(end)
	return true
}

// dispatch offers the next page to the sessions that it concerns, and reports whether more follow.
func (f *feed) dispatch() (more bool, err error) {
	from := f.done.Load()
	end, err := partition.UnsyncedEnd(f.v.store, f.shard)
	if err != nil || end <= from || f.skipUnread(end) {
		return false, err
	}
	m := matchings.Get().(*matching)
	defer matchings.Put(m)
	p := &m.page
	if f.trailed.Swap(false) {
		p, err = f.v.pageAt(f.source, from)
	} else {
		err = f.v.read(f.source, from, p)
	}
	if err != nil {
		return false, err
	}
	f.lose(loss{f.topic, f.v.removedSince(f.shard, p, from), leftTheLog})
	f.begun.Store(p.next)
	entries := p.since(from)
	m.match(f.v, f.namespace, entries)
	now := f.v.now()
	for s, h := range m.bySession {
		s.sendLive(f, entries, h.inOrder(), now)
	}
	clear(m.bySession)
	f.done.Store(p.next)
	return from < p.next && p.next < end, nil
}

// matching holds the buffers of one dispatch. It is pooled, so an idle feed holds none.
type matching struct {
	page      page
	matched   []*sessionSet
	byFilter  map[*sessionSet]int // indexes into lists
	lists     [][]int32
	bySession map[*Session]hits
}

var matchings = sync.Pool{New: func() any {
	return &matching{byFilter: map[*sessionSet]int{}, bySession: map[*Session]hits{}}
}}

// hits are the indexes of the entries that match a session's filters. Sessions with one matching
// filter share that filter's list.
type hits struct {
	indexes []int32
	merged  bool
}

func (h hits) with(indexes []int32) hits {
	if h.indexes == nil {
		return hits{indexes: slices.Clip(indexes)}
	}
	return hits{append(h.indexes, indexes...), true}
}

func (h hits) inOrder() []int32 {
	if !h.merged {
		return h.indexes
	}
	slices.Sort(h.indexes)
	return slices.Compact(h.indexes)
}

// match fills bySession. Its cost is proportional to the entries plus the subscribers, not to their
// product.
func (m *matching) match(v *View, namespace string, entries []entry) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	filters := v.filters[namespace]
	if filters == nil {
		return
	}
	for i := range entries {
		m.matched = filters.match(m.matched[:0], entries[i].Topic)
		for _, subscribers := range m.matched {
			n := m.listOf(subscribers)
			m.lists[n] = append(m.lists[n], int32(i))
		}
	}
	for subscribers, n := range m.byFilter {
		for s := range *subscribers {
			m.bySession[s] = m.bySession[s].with(m.lists[n])
		}
	}
	clear(m.byFilter)
}

func (m *matching) listOf(subscribers *sessionSet) int {
	n, ok := m.byFilter[subscribers]
	if !ok {
		if n = len(m.byFilter); n == len(m.lists) {
			m.lists = append(m.lists, nil)
		}
		m.byFilter[subscribers], m.lists[n] = n, m.lists[n][:0]
	}
	return n
}
