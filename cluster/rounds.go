package cluster

import (
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// Raft's leader syncs an entry, and then a follower does. Whatever arrives during the leader's sync
// shares the next entry, and is confirmed after three syncs. Any later chunk adds an entry that
// delays the earlier ones too, because one goroutine syncs and counts acknowledgements.
//
// So on slow disks the nodes send their small chunks in rounds. The first chunk opens a round, the
// others may join it for a part of a sync, and later ones wait until the round's chunks are
// ordered. The nodes tell each other what they have sent (notices.go). Rounds only decide when a
// chunk is first sent, so a lost notice or a node that sends none costs nothing but time.

const (
	// A round can be joined for this part of a chunk's trip, which takes two or three syncs.
	joinsPerTrip = 4
	// tripsPerRound ends a round whose chunks do not come, as when their writer has died.
	tripsPerRound = 3
	// Rounds need a timer that is on time within a sync.
	roundSyncMin = time.Millisecond
	// A trip of more syncs than this waits for links or processors, where it pays to overlap trips.
	roundSyncsMax = 12
	// roundTripMax keeps the longest wait for a round far below stuckAfter.
	roundTripMax = time.Second
	// bulkLasts is how long there are no rounds after a large chunk, whose sender does not wait.
	bulkLasts = 250 * time.Millisecond
)

// chunkRef names a chunk among those of one writer.
type chunkRef struct{ incarnation, number uint64 }

// covers reports whether the other chunk is ordered once this one is.
func (c chunkRef) covers(other chunkRef) bool {
	return c.incarnation == other.incarnation && c.number >= other.number
}

// rounds is a sender's view of the current round. The sender's lock guards it.
type rounds struct {
	syncTime func() time.Duration // of this node's disk; nil: there are no rounds
	tell     func(notice)         // does not block

	trip     time.Duration // of this node's latest chunk
	bulkEnds time.Time
	ordered  map[string]chunkRef // the latest chunk of each writer

	began    time.Time
	awaited  map[string]chunkRef // the round's last chunk of each writer; empty between rounds
	lastCall bool                // a chunk has waited for smallWindow while the round could be joined
	wakeAt   time.Time           // when a chunk that waits may go at the latest; zero: none waits
	ended    chan struct{}       // is closed when the round ends; nil: nobody waits for that
}

// apply reports whether small chunks are sent in rounds now.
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

// end forgets the current round.
func (r *rounds) end() {
	clear(r.awaited)
	if r.ended != nil {
		close(r.ended)
		r.ended = nil
	}
}

// admits reports whether a small chunk may be sent beside so many others in flight. The proposals
// that find smallWindow full go together when the round closes, or they would miss it.
func (r *rounds) admits(small int, now time.Time) bool {
	hasRoom := small < smallWindow
	switch {
	case !r.apply(now) || !r.isRunning(now):
		return hasRoom
	case now.Before(r.closes()):
		if r.lastCall = !hasRoom; r.lastCall {
			r.wakeAt = r.closes()
		}
		return hasRoom
	case r.lastCall && small <= smallWindow:
		r.lastCall = false
		return true
	}
	r.lastCall, r.wakeAt = false, r.expires()
	return false
}

// sent counts a small chunk of this node into a round, and tells the other nodes.
func (r *rounds) sent(writer string, c chunkRef, now time.Time) {
	if r.apply(now) {
		n := notice{writer: writer, chunk: c, opens: !r.isRunning(now)}
		r.add(n, now)
		r.tell(n)
	}
}

// add counts a chunk into the current round, or begins a round with it. A node that lags still
// waits for the last round when another opens the next, and would never get its turn.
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

// useRounds lets the sender wait for rounds from now on.
func (o *sender) useRounds(syncTime func() time.Duration, tell func(notice)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rounds.syncTime, o.rounds.tell = syncTime, tell
}

// noticed takes in another node's notice.
func (o *sender) noticed(n notice, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rounds.add(n, now)
	if !o.rounds.wakeAt.IsZero() {
		o.wake()
	}
}

// noteOrdered takes in a chunk of any writer that the replicated log has accepted.
func (o *sender) noteOrdered(c *roster.Chunk, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r, ref := &o.rounds, chunkRef{c.Incarnation, c.Number}
	r.ordered[c.Writer] = ref
	if len(c.Body) >= smallBytes {
		r.bulkEnds = now.Add(bulkLasts + r.trip)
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
// replicated log, and reports whether it did. A caller whose transaction depends on what other
// nodes are writing thus decides on newer state, and loses no time. It waits for 3 s at most.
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

// nextLook returns how long the sender may sleep if nothing wakes it.
func (o *sender) nextLook(now time.Time) time.Duration {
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
