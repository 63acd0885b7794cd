package cluster

import (
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// A commit takes one sync on the Raft leader and then one on a follower. Chunks that arrive during
// the leader's sync share the next entry, and are confirmed after three syncs. A later chunk adds
// another entry, which also delays the earlier ones, because one goroutine both syncs and counts
// acknowledgements.
//
// So on slow disks the nodes send their small chunks in rounds. The first chunk opens a round.
// Other chunks may join the round for a fraction of a sync, and later chunks wait until the round
// is committed. The nodes tell each other what they have sent (notices.go). Rounds decide only when
// a chunk is first sent, so a lost or missing notice only adds latency.

const (
	// A round accepts chunks for 1/joinsPerTrip of the commit latency, which is two or three syncs.
	joinsPerTrip = 4
	// A round times out after tripsPerRound times the commit latency, in case a writer has died.
	tripsPerRound = 3
	// Rounds are disabled for syncs faster than roundSyncMin, because timers are not precise
	// enough.
	roundSyncMin = time.Millisecond
	// Rounds are disabled if a commit takes longer than roundSyncsMax syncs. The network or CPU is
	// then the bottleneck, and pipelining works better.
	roundSyncsMax = 12
	// roundTripMax keeps the longest wait for a round far below stuckAfter.
	roundTripMax = time.Second
	// bulkPause is how long rounds are disabled after a large chunk, because large chunks ignore
	// rounds.
	bulkPause = 250 * time.Millisecond
)

type chunkRef struct{ incarnation, number uint64 }

// covers reports whether committing c implies that other is committed too.
func (c chunkRef) covers(other chunkRef) bool {
	return c.incarnation == other.incarnation && c.number >= other.number
}

// rounds is a sender's view of the current round. The sender's lock guards it.
type rounds struct {
	syncTime func() time.Duration // local sync latency; nil disables rounds
	tell     func(notice)         // broadcasts a notice without blocking

	trip     time.Duration // commit latency of this node's latest chunk
	bulkEnds time.Time
	ordered  map[string]chunkRef // the latest chunk of each writer

	began    time.Time
	awaited  map[string]chunkRef // the round's last chunk of each writer; empty between rounds
	lastCall bool                // smallWindow blocked a chunk while the round was open
	wakeAt   time.Time           // deadline for sending a waiting chunk, or zero
	ended    chan struct{}       // closed when the round ends; nil if nobody is waiting
}

// apply reports whether small chunks are currently sent in rounds.
func (r *rounds) apply(now time.Time) bool {
	if r.syncTime == nil || now.Before(r.bulkEnds) {
		return false
	}
	sync := r.syncTime()
	return sync >= roundSyncMin && r.trip > 0 && r.trip <= min(roundSyncsMax*sync, roundTripMax)
}

func (r *rounds) closes() time.Time  { return r.began.Add(r.trip / joinsPerTrip) }
func (r *rounds) expires() time.Time { return r.began.Add(r.trip * tripsPerRound) }

func (r *rounds) isRunning(now time.Time) bool {
	return len(r.awaited) > 0 && now.Before(r.expires())
}

func (r *rounds) end() {
	clear(r.awaited)
	if r.ended != nil {
		close(r.ended)
		r.ended = nil
	}
}

// admits reports whether another small chunk may be sent, given the number already in flight.
// Proposals blocked by smallWindow are sent together as the round closes, so none misses it.
func (r *rounds) admits(small int, now time.Time) bool {
	hasFreeSpace := small < smallWindow
	switch {
	case !r.apply(now) || !r.isRunning(now):
		return hasFreeSpace
	case now.Before(r.closes()):
		if r.lastCall = !hasFreeSpace; r.lastCall {
			r.wakeAt = r.closes()
		}
		return hasFreeSpace
	case r.lastCall && small <= smallWindow:
		r.lastCall = false
		return true
	}
	r.lastCall, r.wakeAt = false, r.expires()
	return false
}

// sent adds one of this node's small chunks to a round, and tells the other nodes.
func (r *rounds) sent(writer string, c chunkRef, now time.Time) {
	if r.apply(now) {
		n := notice{writer: writer, chunk: c, opens: !r.isRunning(now)}
		r.add(n, now)
		r.tell(n)
	}
}

// add adds a chunk to the current round, or starts a new round. A peer's new round replaces the
// current one. Otherwise a lagging node would always be waiting for an old round, and would starve.
func (r *rounds) add(n notice, now time.Time) {
	if r.ordered[n.writer].covers(n.chunk) {
		return
	}
	if !r.isRunning(now) || n.opens && !now.Before(r.closes()) {
		r.end()
		r.began, r.lastCall = now, false
	}
	r.awaited[n.writer] = n.chunk
}

// useRounds enables sending small chunks in rounds.
func (o *sender) useRounds(syncTime func() time.Duration, tell func(notice)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rounds.syncTime, o.rounds.tell = syncTime, tell
}

// noticed adds the chunk in another node's notice to the current round.
func (o *sender) noticed(n notice, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rounds.add(n, now)
	if !o.rounds.wakeAt.IsZero() {
		o.wake()
	}
}

// noteOrdered records that any writer's chunk was committed, and ends the round after the last.
func (o *sender) noteOrdered(c *roster.Chunk, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r, ref := &o.rounds, chunkRef{c.Incarnation, c.Number}
	r.ordered[c.Writer] = ref
	if len(c.Body) >= smallBytes {
		r.bulkEnds = now.Add(bulkPause + r.trip)
	}
	if ref.covers(r.awaited[c.Writer]) {
		delete(r.awaited, c.Writer)
	}
	if len(r.awaited) == 0 || now.Before(r.bulkEnds) {
		r.end()
		if !r.wakeAt.IsZero() {
			o.wake()
		}
	}
}

// AwaitRound waits while a small transaction would be held back for the next round of the
// replicated log, and reports whether it waited. A caller can then build its transaction from newer
// state, without adding latency. The wait lasts at most 3 s.
func (n *Node) AwaitRound() bool { return n.replicated.out.awaitRound(time.Now()) }

func (o *sender) awaitRound(now time.Time) bool {
	o.mu.Lock()
	r := &o.rounds
	if !r.apply(now) || !r.isRunning(now) || now.Before(r.closes()) {
		o.mu.Unlock()
		return false
	}
	if r.ended == nil {
		r.ended = make(chan struct{})
	}
	ended, left := r.ended, r.expires().Sub(now)
	o.mu.Unlock()
	select {
	case <-ended:
	case <-time.After(left):
	case <-o.stop:
	}
	return true
}

// nextWakeup returns how long the sender may sleep if nothing wakes it.
func (o *sender) nextWakeup(now time.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if at := o.rounds.wakeAt; !at.IsZero() {
		return min(at.Sub(now), o.resendPause)
	}
	if o.unordered() == 0 {
		return idleEvery
	}
	return o.resendPause
}
