package logstore

import (
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/timing"
)

// syncing is the written groups that share one fsync.
type syncing struct {
	wanted  bool // the fsync is due
	isLarge bool // a group has aheadBytes or more
	bytes   int
	waiters []*request
	grown   []Shard

	// These are set when the fsync begins.
	seg     *openSegment // nil if everything is synced already
	end     position     // end of the written data
	lastSeq uint64       // last sequence number written

	// These are set when it ends.
	took       time.Duration
	committers int // callers that are waiting for this fsync or the next
}

// takeNext returns the work of an fsync that begins now. The sync goroutine must be idle.
func (w *writer) takeNext() *syncing {
	y := w.next
	w.next, w.current = w.current, y
	clear(w.next.waiters)
	*w.next = syncing{waiters: w.next.waiters[:0], grown: w.next.grown[:0]}
	if w.dirty {
		y.seg, y.end, y.lastSeq = w.seg, w.written, w.lastSeq
	}
	w.dirty, w.armed = false, false
	w.timer.Stop() // or it would start an fsync just before the next publish
	return y
}

// afterSync writes the group that has collected during an fsync, so that the next fsync covers it.
// It also completes the requests that arrived meanwhile, but needed only the finished fsync.
func (w *writer) afterSync() {
	w.busy = false
	if y := w.current; y.seg != nil && w.s.policy() == SyncAlways {
		w.syncTime = y.took
		w.regroup.begin(y)
	}
	select {
	case g, ok := <-w.s.groups:
		if ok {
			w.write(g)
		}
	default:
	}
	w.next.waiters = slices.DeleteFunc(w.next.waiters, func(r *request) bool {
		isCovered := !r.forceSync && r.res.Seq <= w.s.durableSeq.Load()
		if isCovered {
			r.finish()
		}
		return isCovered
	})
}

// syncAll returns when all written data is on disk.
func (w *writer) syncAll() {
	if w.busy {
		<-w.synced
		w.busy = false
	}
	w.sync(w.takeNext())
}

func (w *writer) syncLoop() {
	for y := range w.toSync {
		began := timing.Now()
		w.sync(y)
		if y.isLarge { // small groups grow with the load, so their fsyncs do not limit throughput
			w.s.stats.times.syncing.AddSince(began)
		}
		w.synced <- struct{}{}
	}
}

// sync runs an fsync, and notifies its committers and readers.
func (w *writer) sync(y *syncing) {
	s := w.s
	if y.seg != nil {
		y.took = s.syncTo(y.seg, y.end, y.lastSeq)
	}
	y.committers = int(s.committers.Load())
	s.lazy.notifyFollowers(y.grown)
	w.answer(y.waiters)
	s.growth.notify(y.grown)
	s.publishSynced()
}

// syncTo syncs the segment and publishes end and lastSeq as durable. A failed fsync is never
// retried, because the kernel may have dropped the dirty pages and would then report success.
func (s *Store) syncTo(seg *openSegment, end position, lastSeq uint64) (took time.Duration) {
	if s.failure.Load() != nil {
		return 0
	}
	began := timing.Now()
	if err := seg.file.Sync(); err != nil {
		s.fail("syncing "+seg.name, err)
		return 0
	}
	took = began.Elapsed()
	s.stats.synced()
	s.stats.times.syncs.Add(took, 1)
	s.durableSeq.Store(lastSeq)
	if s.policy() == SyncAlways {
		s.visible.Store(uint64(end))
	}
	return took
}
