package session

import (
	"slices"
	"sync"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/message"
)

// shardQueue is a FIFO queue of distinct shards. The zero value is empty.
type shardQueue struct {
	mu     sync.Mutex
	shards []logstore.Shard
	queued map[logstore.Shard]struct{}
}

func (q *shardQueue) push(sh logstore.Shard) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queued == nil {
		q.queued = map[logstore.Shard]struct{}{}
	}
	if _, queued := q.queued[sh]; !queued {
		q.queued[sh], q.shards = struct{}{}, append(q.shards, sh)
	}
}

// pop removes and returns the first shard. The queue must not be empty.
func (q *shardQueue) pop() logstore.Shard {
	q.mu.Lock()
	defer q.mu.Unlock()
	sh := q.shards[0]
	q.shards = q.shards[1:]
	delete(q.queued, sh)
	return sh
}

func (q *shardQueue) has(sh logstore.Shard) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, queued := q.queued[sh]
	return queued
}

// clearWith empties the queue if another one is empty.
func (q *shardQueue) clearWith(other *shardQueue) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if other.len() == 0 {
		for _, sh := range q.shards {
			delete(q.queued, sh)
		}
		q.shards = q.shards[:0]
	}
}

func (q *shardQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.shards)
}

// eachGroup calls f, with View.mu held, for the groups that may read a topic.
func (v *View) eachGroup(namespace, name string, f func(*group)) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if len(v.groups) == 0 {
		return
	}
	if rs := v.lastRules.Load(); message.HoldsAnyLevel(name) || rs.names(name) {
		for _, g := range v.groups {
			if g.namespace == namespace {
				f(g)
			}
		}
		return
	}
	for _, home := range [...]string{name, anyHome} {
		for _, g := range v.groupsByHome[place{namespace, home}] {
			f(g)
		}
	}
}

// noteOutdated makes the group look up its topics again. A group whose filter begins with a
// wildcard need not, because the wildcardFeeds follow the topics.
func (g *group) noteOutdated() {
	if g.home != anyHome {
		g.outdated.Store(true)
		g.wake()
	}
}

// noteGrowth tells a group that a feed's shard has new records.
func (g *group) noteGrowth(f *feed) {
	if g.home == anyHome && f.forWildcards.Load() || g.reads(f.shard) {
		g.visit(f.shard)
		g.wake()
	}
}

// visit makes the group look for new records in a shard.
func (g *group) visit(sh logstore.Shard) {
	g.grown.push(sh) // push this first, because unsearched is cleared when grown is empty
	g.unsearched.push(sh)
}

func (g *group) reads(sh logstore.Shard) bool {
	held := g.feeds.Load()
	return held != nil && (*held)[sh] != nil
}

// findSources holds the feeds of the group's shards, so that it is notified when they grow.
func (g *group) findSources() (err error) {
	g.outdated.Store(false)
	var all []*feed
	if g.home == anyHome {
		all, err = g.holdWildcardFeeds()
	} else {
		all, err = g.holdNamedFeeds()
	}
	var cursors positions
	if err == nil {
		cursors, err = g.v.groupPositions(g.id)
	}
	if err != nil {
		g.outdated.Store(true)
		return err
	}
	first := g.connected == nil
	if first {
		g.connected = positions{}
	}
	for _, f := range all {
		end, err := g.v.end(f.shard)
		if err == nil && end > cursors[f.shard] {
			g.visit(f.shard)
		}
		if err == nil && first && f.hasHoles() {
			g.connected[f.shard] = end
		}
	}
	return nil
}

func (g *group) holdWildcardFeeds() (_ []*feed, err error) {
	if g.wildcards == nil {
		if g.wildcards, err = g.v.holdWildcardFeeds(g.namespace); err != nil {
			return nil, err
		}
	}
	return g.v.feeds.feedsOf(g.wildcards), nil
}

func (g *group) holdNamedFeeds() (all []*feed, _ error) {
	sources, starts, err := g.v.sourcesOf(g.namespace, g.pattern)
	if err != nil {
		return nil, err
	}
	held := map[logstore.Shard]*feed{}
	for _, src := range sources {
		if f := g.v.holdFeed(src.of, src.shard); f != nil {
			held[f.shard], all = f, append(all, f)
		}
	}
	g.starts = starts
	releaseAll(g.feeds.Swap(&held))
	return all, nil
}

func releaseAll(held *map[logstore.Shard]*feed) {
	if held != nil {
		for _, f := range *held {
			f.release()
		}
	}
}

func (g *group) dropSources() {
	releaseAll(g.feeds.Swap(nil))
	if g.wildcards != nil {
		g.v.releaseWildcardFeeds(g.wildcards)
	}
}

// sourceOf returns the source of a shard. It has no name if the shard's topic was deleted.
func (g *group) sourceOf(sh logstore.Shard) (source, error) {
	if f := g.v.feeds.find(sh); f != nil {
		return f.connectedSince(g.connected[sh]), nil
	}
	if g.v.isDeleted(sh) {
		return source{shard: sh}, nil
	}
	sources, _, err := g.v.sourcesOf(g.namespace, g.pattern) // topicCreated has not run yet
	if i := slices.IndexFunc(sources, func(src source) bool { return src.shard == sh }); i >= 0 {
		return sources[i], nil
	}
	return source{shard: sh}, err
}

// sourcesOf returns the shards that a pattern reads, and its start in those that rules add.
func (v *View) sourcesOf(namespace, pattern string) (sources []source, starts positions, err error) {
	rs, err := v.rules()
	if err != nil {
		return nil, nil, err
	}
	f := filter{pattern: pattern}
	topics, err := v.reached(namespace, rs.homes(f))
	for _, t := range topics {
		for _, sh := range t.Shards {
			sources = append(sources, source{shard: sh, topic: t.Name, of: t})
			if start := rs.starts[sh]; start > 0 && !reaches(f.home(), t) {
				starts.set(sh, start)
			}
		}
	}
	return sources, starts, err
}
