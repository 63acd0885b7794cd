package session

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/partition"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// feedWorkers limits the feeds that read concurrently. More workers than CPUs help only while some
// wait for the disk or for memory.
const feedWorkers = 16

// feeds holds a node's feeds, and the goroutines that run the feeds with new records. An idle feed
// is small, so a node can have one per device.
//
// Its lock is last in the lock order, and the log's writer acquires it, so the store must not be
// called while it is held.
type feeds struct {
	mu      sync.Mutex
	byShard map[logstore.Shard]*feed
	active  map[*feed]struct{} // the feeds that are queued or running
	queue   []*feed
	work    sync.Cond
	workers int
	idle    int // workers that wait and are not woken yet
	closed  bool

	wildcards map[string]*wildcardFeeds // by namespace
	lastGrown logstore.Shard            // the highest shard that has grown
	lastKnown logstore.Shard            // wildcard subscriptions know every topic with a shard up to this one

	deletions atomic.Bool // a topic was deleted since the feeds were last checked
}

// wildcardFeeds holds a feed for every shard that is read by filters beginning with a wildcard. All
// such subscriptions in a namespace share these feeds, so only the first subscription has a cost
// per topic.
type wildcardFeeds struct {
	listing sync.Mutex

	// feeds.mu guards these.
	all      map[logstore.Shard]*feed
	complete bool           // a shard that is not in all is new, and is read from its beginning
	listed   logstore.Shard // feeds.lastGrown before the topics were last listed
	holders  int
	unused   time.Time // when the last holder left
}

// wildcardLinger is how long wildcardFeeds outlive their last subscription.
const wildcardLinger = time.Minute

func (fs *feeds) init() {
	fs.byShard, fs.active = map[logstore.Shard]*feed{}, map[*feed]struct{}{}
	fs.wildcards, fs.work.L = map[string]*wildcardFeeds{}, &fs.mu
}

func (fs *feeds) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.closed = true
	fs.work.Broadcast()
}

func (fs *feeds) find(sh logstore.Shard) *feed {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.byShard[sh]
}

// holdFeed adds a holder to a shard's feed and returns the feed, or nil if the shard was deleted.
func (v *View) holdFeed(t *topic.Topic, sh logstore.Shard) *feed {
	end, err := partition.UnsyncedEnd(v.store, sh)
	if err != nil {
		return nil
	}
	fs := &v.feeds
	fs.mu.Lock()
	f, w := fs.byShard[sh], fs.wildcards[t.Namespace]
	joins := w != nil && w.all[sh] == nil && reaches(anyHome, t)
	isNew := f == nil
	if isNew {
		start := end
		if joins && w.complete {
			start = 0
		}
		f = &feed{source: source{shard: sh, topic: t.Name, of: t}, v: v, namespace: t.Namespace}
		f.begun.Store(start)
		f.done.Store(start)
		fs.byShard[sh] = f
	}
	f.holders++
	if joins {
		w.all[sh] = f
		f.holders++
		f.forWildcards.Store(true)
		if isNew && w.complete { // sessions look for unread records only in active feeds
			v.queueFeed(f)
		}
	}
	fs.mu.Unlock()
	if !isNew {
		return f
	}
	// The shard may have grown or been deleted before the feed existed to be notified.
	if end, err = v.store.UnsyncedEnd(sh); err != nil {
		fs.deletions.Store(true)
	} else if end > f.done.Load() {
		v.shardsGrew([]logstore.Shard{sh})
	}
	return f
}

func (f *feed) release() {
	f.v.feeds.mu.Lock()
	defer f.v.feeds.mu.Unlock()
	f.v.feeds.release(f)
}

func (fs *feeds) release(f *feed) {
	if f.holders--; f.holders == 0 {
		delete(fs.byShard, f.shard)
	}
}

// shardsGrew queues the feeds of shards.
func (v *View) shardsGrew(shards []logstore.Shard) {
	fs := &v.feeds
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, sh := range shards {
		fs.lastGrown = max(fs.lastGrown, sh)
		if f := fs.byShard[sh]; f != nil {
			v.queueFeed(f)
		}
	}
}

// queueFeed schedules a feed to run on a worker. The caller holds feeds.mu.
func (v *View) queueFeed(f *feed) {
	fs := &v.feeds
	f.grown = true
	if _, active := fs.active[f]; active {
		return
	}
	fs.active[f], fs.queue = struct{}{}, append(fs.queue, f)
	if fs.idle > 0 {
		fs.idle--
		fs.work.Signal()
	} else if fs.workers < feedWorkers {
		fs.workers++
		v.spawn(v.runFeeds)
	}
}

// runFeeds is a worker's loop. It runs each feed for one page at a time, so that a busy feed does
// not delay the others.
func (v *View) runFeeds() {
	fs := &v.feeds
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for !fs.closed {
		if len(fs.queue) == 0 {
			fs.idle++
			fs.work.Wait()
			continue
		}
		f := fs.queue[0]
		fs.queue[0] = nil
		if len(fs.queue) == 1 {
			fs.queue = fs.queue[:0] // reuse the memory
		} else {
			fs.queue = fs.queue[1:]
		}
		f.grown = false
		fs.mu.Unlock()
		more := f.run()
		fs.mu.Lock()
		if (more || f.grown) && f.holders > 0 {
			fs.queue = append(fs.queue, f)
		} else {
			delete(fs.active, f)
		}
	}
}

// activeFeeds returns the feeds of a namespace's wildcardFeeds that have records to offer.
func (fs *feeds) activeFeeds(namespace string) (active []*feed) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for f := range fs.active {
		if f.namespace == namespace && f.forWildcards.Load() {
			active = append(active, f)
		}
	}
	return active
}

// holdWildcardFeeds keeps a feed for every topic of a namespace that wildcards can match, until
// releaseWildcardFeeds. After an error nothing is held.
func (v *View) holdWildcardFeeds(namespace string) (*wildcardFeeds, error) {
	fs := &v.feeds
	fs.mu.Lock()
	w := fs.wildcards[namespace]
	if w == nil {
		w = &wildcardFeeds{all: map[logstore.Shard]*feed{}}
		fs.wildcards[namespace] = w
	}
	w.holders++
	fs.mu.Unlock()
	if err := v.listWildcardFeeds(namespace, w); err != nil {
		v.releaseWildcardFeeds(w)
		return nil, err
	}
	return w, nil
}

// listWildcardFeeds lists all topics on the first call, and whenever a shard has grown that
// topicCreated has not seen yet. A new subscription would otherwise read that shard from its
// beginning.
func (v *View) listWildcardFeeds(namespace string, w *wildcardFeeds) error {
	fs := &v.feeds
	w.listing.Lock()
	defer w.listing.Unlock()
	fs.mu.Lock()
	grown := fs.lastGrown
	current := w.complete && grown <= max(fs.lastKnown, w.listed)
	fs.mu.Unlock()
	if current {
		return nil
	}
	topics, err := v.reached(namespace, []string{anyHome})
	if err != nil {
		return err
	}
	for _, t := range topics {
		v.addWildcardFeeds(t)
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	w.complete, w.listed = true, grown
	return nil
}

func (v *View) addWildcardFeeds(t *topic.Topic) {
	fs := &v.feeds
	for _, sh := range t.Shards {
		fs.mu.Lock()
		w := fs.wildcards[t.Namespace]
		missing := w != nil && w.all[sh] == nil
		fs.mu.Unlock()
		if missing && reaches(anyHome, t) {
			if f := v.holdFeed(t, sh); f != nil {
				f.release()
			}
		}
	}
}

// noteTopic is called for topics in the order of their creation.
func (v *View) noteTopic(t *topic.Topic) {
	v.addWildcardFeeds(t)
	v.feeds.mu.Lock()
	defer v.feeds.mu.Unlock()
	v.feeds.lastKnown = max(v.feeds.lastKnown, slices.Max(t.Shards))
}

func (v *View) releaseWildcardFeeds(w *wildcardFeeds) {
	now := v.opts.Now()
	v.feeds.mu.Lock()
	defer v.feeds.mu.Unlock()
	w.holders--
	w.unused = now
}

func (fs *feeds) feedsOf(w *wildcardFeeds) []*feed {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return slices.Collect(maps.Values(w.all))
}

func (fs *feeds) countOf(w *wildcardFeeds) int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(w.all)
}

// dropUnusedFeeds releases the wildcardFeeds that no subscription has used for a while.
func (v *View) dropUnusedFeeds() {
	fs, now := &v.feeds, v.opts.Now()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for namespace, w := range fs.wildcards {
		if w.holders > 0 || now.Sub(w.unused) < wildcardLinger {
			continue
		}
		delete(fs.wildcards, namespace)
		for _, f := range w.all {
			f.forWildcards.Store(false)
			fs.release(f)
		}
	}
}

func (v *View) closeDeletedFeeds() {
	fs := &v.feeds
	if !fs.deletions.Swap(false) {
		return
	}
	fs.mu.Lock()
	all := slices.Collect(maps.Values(fs.byShard))
	fs.mu.Unlock()
	for _, f := range all {
		if _, _, err := v.store.Bounds(f.shard); err == nil {
			continue
		}
		fs.mu.Lock()
		if f.forWildcards.Swap(false) {
			delete(fs.wildcards[f.namespace].all, f.shard)
			fs.release(f)
		}
		fs.mu.Unlock()
		v.eachReader(f.namespace, f.topic, func(s *Session) { s.closeCursor(s.cursors[f.shard]) })
		v.eachGroup(f.namespace, f.topic, (*group).noteOutdated)
	}
}
