package kafka

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Most partitions of a large consumer are quiet: the client is at their end, and nothing arrives. A
// connection watches the partitions that it fetches, and repeats the result of a quiet one until it
// grows. A fetch session does not even list it. Records are always read with all checks.
//
// Any other change that can affect a result starts a scan, in which every partition is read again:
// a change to a watched topic, changed permissions, or a node that hands its clients over.

// scanInterval is the time after which a fetch begins with a scan in any case. It bounds the delay
// of changes that have no notification, such as a new log start.
const scanInterval = 5 * time.Second

// watches are the partitions that a connection has recently fetched. The holder of
// connection.fetching owns them.
type watches struct {
	byKey    map[fetchKey]*partitionWatch
	byTopic  map[string]int // the number of watches for each topic name
	grown    chan struct{}  // capacity 1; wakes the fetch that waits
	answered time.Time      // when the last fetch was answered
	session  *fetchSession  // the session of the last fetch, whose partitions point to the watches

	idle     *time.Timer // calls dropIdleWatches
	dropping sync.Mutex  // keeps that call apart from the end of the connection

	scan    uint64    // counts the scans
	scanned time.Time // when a fetch last began with a scan
	// The current scan is based on these fields.
	topics      uint64 // a position in the journal of topics
	principal   *access.Principal
	permissions uint64
}

type partitionWatch struct {
	shard    logstore.Shard
	topic    string
	cancel   func()      // nil once the connection has dropped the watch
	hasGrown atomic.Bool // since the last read
	readIn   uint64      // the scan of the last read
	last     readerPosition

	// quiet is the last read, if that found the client at the end. Otherwise its topic is nil.
	quiet struct {
		topic              *topic.Topic
		offset             int64
		epoch              int32
		high, start, first int64
	}
}

// scanIfStale starts a scan if the quiet results may be outdated, or if isForced is set.
func (c *connection) scanIfStale(isForced bool) {
	w, p := &c.watches, c.principal()
	changed, topics, isComplete := c.server.opts.Topics.Journal().Since(w.topics, c.namespace)
	permissions := p.Generation()
	isCurrent := isComplete && !slices.ContainsFunc(changed, w.isWatched) &&
		p == w.principal && permissions == w.permissions && c.successors() == nil && !c.server.isCutOff()
	w.topics, w.principal, w.permissions = topics, p, permissions
	if isCurrent && !isForced {
		return
	}
	now := time.Now()
	for key, watch := range w.byKey {
		if watch.readIn != w.scan && now.Sub(watch.last.at) > c.server.opts.readerIdle {
			w.drop(key)
		}
	}
	w.scan++
}

func (w *watches) isWatched(topic string) bool { return w.byTopic[topic] > 0 }

// beginRead returns the watch of a partition that is about to be read, so that no later growth is
// missed.
func (w *watches) beginRead(store *logstore.Store, t *fetchTarget, topic string, sh logstore.Shard) *partitionWatch {
	watch := t.watch
	if watch == nil || watch.cancel == nil || watch.shard != sh {
		if watch = w.byKey[t.fetchKey]; watch == nil || watch.shard != sh {
			w.drop(t.fetchKey)
			watch = &partitionWatch{shard: sh, topic: topic}
			watch.cancel = store.MarkGrowth(sh, &watch.hasGrown, w.grown)
			w.byKey[t.fetchKey] = watch
			w.byTopic[topic]++
		}
	}
	watch.hasGrown.Store(false)
	watch.readIn = w.scan
	return watch
}

// noteResult keeps the result of a read if the partition is quiet.
func (p *partitionWatch) noteResult(t *fetchTarget, r *fetchResult) {
	if p == nil {
		return
	}
	q := &p.quiet
	q.topic, q.offset, q.epoch, q.high, q.start, q.first = r.topic, t.offset, t.epoch, r.high, r.start, r.first
	if r.code != codeNone || r.ahead || r.unstable != 0 || t.offset != r.high || r.end != r.high {
		q.topic = nil
	}
}

// isQuiet reports whether a read of the target would repeat the watch's last result.
func (w *watches) isQuiet(p *partitionWatch, t *fetchTarget) bool {
	return p != nil && p.readIn == w.scan && !p.hasGrown.Load() && p.cancel != nil &&
		p.quiet.topic != nil && p.quiet.offset == t.offset && p.quiet.epoch == t.epoch
}

func (p *partitionWatch) quietResult() fetchResult {
	q := &p.quiet
	return fetchResult{topic: q.topic, shard: p.shard, high: q.high, start: q.start, first: q.first, end: q.high}
}

func (w *watches) drop(key fetchKey) {
	if watch := w.byKey[key]; watch != nil {
		watch.cancel()
		watch.cancel = nil
		delete(w.byKey, key)
		if w.byTopic[watch.topic]--; w.byTopic[watch.topic] == 0 {
			delete(w.byTopic, watch.topic)
		}
	}
}

// dropAll cancels the watches, and frees their memory.
func (w *watches) dropAll() {
	w.dropping.Lock()
	defer w.dropping.Unlock()
	if w.idle != nil {
		w.idle.Stop()
	}
	for key := range w.byKey {
		w.drop(key)
	}
	if w.session != nil {
		w.session.forgetWatches()
	}
	w.byKey, w.byTopic, w.session = nil, nil, nil
}

// endWatching keeps the watches for readerIdle. A later fetch would read all its partitions anyway.
func (f *fetch) endWatching(now time.Time) {
	c, w := f.call.conn, &f.call.conn.watches
	w.answered = now
	if f.session != nil && f.session.owner == c.ctx.Done() {
		w.session = f.session
	}
	if w.idle == nil {
		w.idle = time.AfterFunc(c.server.opts.readerIdle, c.dropIdleWatches)
	} else {
		w.idle.Reset(c.server.opts.readerIdle)
	}
}

// dropIdleWatches drops the watches, unless a fetch has begun just as the timer fired.
func (c *connection) dropIdleWatches() {
	select {
	case c.fetching <- struct{}{}:
	case <-c.ctx.Done():
		return
	}
	if time.Since(c.watches.answered) >= c.server.opts.readerIdle {
		c.watches.dropAll()
	}
	<-c.fetching
}

// beginWatching selects the partitions that a fetch must read. A fetch that does not wait reads all
// of them, because a record may be confirmed just before its partition is marked as grown. So does
// a fetch after a pause, whose client counts as a new reader.
func (f *fetch) beginWatching(mayWait bool) {
	w := &f.call.conn.watches
	if w.idle != nil {
		w.idle.Stop()
	}
	if w.byKey == nil {
		w.byKey, w.byTopic, w.grown = map[fetchKey]*partitionWatch{}, map[string]int{}, make(chan struct{}, 1)
	}
	select {
	case <-w.grown: // the marks carry the same information
	default:
	}
	now := time.Now()
	isScan := !mayWait || now.Sub(w.answered) > f.call.server.opts.readerIdle || now.Sub(w.scanned) >= scanInterval
	if isScan {
		w.scanned = now
	}
	f.selectTargets(isScan)
}

// selectTargets prepares a read. It adds a session's partitions that are no longer quiet.
func (f *fetch) selectTargets(isScan bool) {
	conn, known := f.call.conn, len(f.results)
	conn.scanIfStale(isScan)
	if f.session != nil {
		f.targets = f.session.appendDue(f.targets, conn, f.serial)
	}
	for i := known; i < len(f.targets); i++ {
		f.targets[i].watch = conn.watches.byKey[f.targets[i].fetchKey]
	}
	f.results = append(f.results, make([]fetchResult, len(f.targets)-known)...)
}
