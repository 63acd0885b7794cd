package session

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// retryPause is the time between two attempts after an error of the store.
const retryPause = time.Second

// feed reads the new records of a shard once for all sessions of this node, on its own goroutine.
// It never waits for a client.
type feed struct {
	source
	v         *View
	namespace string
	cursors   int // View.mu guards it; the feed ends with its last cursor
	stop      context.CancelFunc

	// The feed has not matched any record from begun on, so a cursor that is there misses nothing
	// by going live. It has offered every record before done to the live cursors.
	begun, done atomic.Int64

	trailed atomic.Bool // a session could not take the last page, so the next one is cached
	losses  lossLog
}

// holdFeed returns the feed of a shard for one more cursor, or nil if the shard is gone.
func (v *View) holdFeed(t *topic.Topic, sh logstore.Shard) *feed {
	v.mu.Lock()
	defer v.mu.Unlock()
	f := v.feeds[sh]
	if f == nil {
		_, end, err := v.store.Bounds(sh)
		if err != nil {
			return nil
		}
		ctx, stop := context.WithCancel(v.ctx)
		f = &feed{source: source{shard: sh, topic: t.Name, of: t}, v: v, namespace: t.Namespace, stop: stop}
		f.begun.Store(end)
		f.done.Store(end)
		v.feeds[sh] = f
		v.spawn(func() { f.run(ctx) })
	}
	f.cursors++
	return f
}

func (f *feed) release() {
	f.v.mu.Lock()
	defer f.v.mu.Unlock()
	if f.cursors--; f.cursors == 0 {
		delete(f.v.feeds, f.shard)
		f.stop()
	}
}

func (f *feed) run(ctx context.Context) {
	grown := make(chan struct{}, 1)
	defer f.v.store.NotifyGrowth(f.shard, grown)()
	for ctx.Err() == nil {
		switch more, err := f.dispatch(); {
		case is[*logstore.UnknownShardError](err):
			return
		case err != nil:
			f.v.opts.log.Warnf("reading topic '%s' for subscribers failed and is tried again: %v", f.topic, err)
			f.v.pause(retryPause)
		case !more:
			select {
			case <-ctx.Done():
			case <-grown:
			}
		}
	}
}

// dispatch offers the next page to the sessions that it concerns, and reports whether there was one.
func (f *feed) dispatch() (more bool, err error) {
	r := rounds.Get().(*round)
	defer rounds.Put(r)
	from, p := f.done.Load(), &r.page
	if _, end, err := f.v.store.Bounds(f.shard); err != nil || end <= from {
		return false, err
	}
	if f.trailed.Swap(false) {
		p, err = f.v.pageAt(f.source, from)
	} else {
		err = f.v.read(f.source, from, p)
	}
	if err != nil {
		return false, err
	}
	f.lose(loss{f.topic, p.removedSince(from), leftTheLog})
	f.begun.Store(p.next)
	entries := p.since(from)
	r.match(f.v, f.namespace, entries)
	now := f.v.now()
	for s, h := range r.bySession {
		s.offerLive(f, entries, h.inOrder(), now)
	}
	clear(r.bySession)
	f.done.Store(p.next)
	return p.next > from, nil
}

// round is the memory of one dispatch. It is pooled, so a feed at rest holds none.
type round struct {
	page      page
	matched   []*sessionSet
	byFilter  map[*sessionSet]int // indexes into lists
	lists     [][]int32
	bySession map[*Session]hits
}

var rounds = sync.Pool{New: func() any {
	return &round{byFilter: map[*sessionSet]int{}, bySession: map[*Session]hits{}}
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

// match fills bySession. Its cost is that of the entries plus that of the subscribers, not their
// product.
func (r *round) match(v *View, namespace string, entries []entry) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	filters := v.filters[namespace]
	if filters == nil {
		return
	}
	for i := range entries {
		r.matched = filters.match(r.matched[:0], entries[i].Topic)
		for _, subscribers := range r.matched {
			n := r.listOf(subscribers)
			r.lists[n] = append(r.lists[n], int32(i))
		}
	}
	for subscribers, n := range r.byFilter {
		for s := range *subscribers {
			r.bySession[s] = r.bySession[s].with(r.lists[n])
		}
	}
	clear(r.byFilter)
}

func (r *round) listOf(subscribers *sessionSet) int {
	n, ok := r.byFilter[subscribers]
	if !ok {
		if n = len(r.byFilter); n == len(r.lists) {
			r.lists = append(r.lists, nil)
		}
		r.byFilter[subscribers], r.lists[n] = n, r.lists[n][:0]
	}
	return n
}
