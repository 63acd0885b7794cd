package cluster

import (
	"slices"
	"time"
)

// This file implements congestion control. Heartbeats share the links with chunks, so a node must
// not exceed the links' bandwidth. The replicated log's progress does not reveal that bandwidth,
// because it needs only a majority and also waits for disks.
//
// A node therefore sends probes after its chunks, and the other nodes ack them immediately
// (probes.go). Bytes count as carried once they are ordered and every member has acked a later
// probe. The window limits the bytes not yet carried. It grows while acks return quickly, and
// shrinks when they do not.

const (
	// The window starts at one chunk. At its maximum, the sender's other limits apply first.
	linkWindowMin = chunkBytes
	linkWindowMax = 4 * bodyWindowBytes
	// A probe delay of linkBusy stops the window from growing, and linkFull halves it.
	linkBusy = 200 * time.Millisecond
	linkFull = 750 * time.Millisecond
	// linkIdle is how long a window may go unused before it is halved, since bandwidth can change.
	linkIdle = 10 * time.Second
	// pathLost is how long a path may go without an ack before the window ignores it.
	pathLost = 2 * quietAfter
)

// probePath identifies one route to a member.
type probePath struct {
	Node string `json:"node"`
	// Raft is true for the route that Raft entries take, through the replicated log's leader.
	Raft bool `json:"raft,omitempty"`
}

type pathState struct {
	carried     int64
	sent, acked time.Time     // times of the last acked probe
	base        time.Duration // the minimum round-trip time, which excludes queueing delay
}

// linkWindow is the sender's congestion window, guarded by the sender's lock. A position is the
// total number of bytes that this process has sent.
type linkWindow struct {
	bytes    int      // the window size; 0 means unlimited, because no probes are sent
	members  []string // the members whose paths are tracked
	paths    map[probePath]*pathState
	probeDue chan struct{}

	ordered, probed, carried int64
	ticked                   int64 // the value of carried at the last tick
	growsFrom                int64 // bytes before this position were sent during congestion
	// The send queues blocked by the window, in the order in which they resume.
	waiting, second *sendQueue
	limited         bool      // the window has blocked a chunk since it last grew
	used            time.Time // when a large part of the window was last in use

	worst   time.Duration // the longest delay since the last tick
	delay   time.Duration // the longest recent delay
	delayed time.Time     // when delay was measured
}

// counts reports whether the window takes a path into account. It ignores unresponsive members, and
// members on releases that do not ack probes.
func (w *linkWindow) counts(p probePath, now time.Time) bool {
	return slices.Contains(w.members, p.Node) && now.Sub(w.paths[p].acked) < pathLost
}

// overdue returns a lower bound on the delay of the slowest path's next ack.
func (w *linkWindow) overdue(now time.Time) (late time.Duration) {
	for p, s := range w.paths {
		if w.counts(p, now) {
			late = max(late, now.Sub(s.sent)-beatEvery-s.base)
		}
	}
	return late
}

// advance sets carried to the slowest path's position, and grows the window if it was the limit.
func (w *linkWindow) advance(now time.Time) {
	carried := w.ordered
	for p, s := range w.paths {
		if w.counts(p, now) {
			carried = min(carried, s.carried)
		}
	}
	if gain := carried - max(w.carried, w.growsFrom); gain > 0 && w.limited {
		w.bytes, w.limited = int(min(int64(w.bytes)+gain, linkWindowMax)), false
	}
	w.carried = carried
}

// patience returns how much to extend timeouts, since resending would only add to the congestion.
func (w *linkWindow) patience(now time.Time) time.Duration {
	delay := w.overdue(now)
	if now.Sub(w.delayed) < quietAfter {
		delay = max(delay, w.delay)
	}
	return min(2*delay, pathLost)
}

// holds reports whether a proposal can be sent without splitting. A chunk blocks everything behind
// it on the connection, and NATS closes a connection whose pings wait for 4 s.
func (w *linkWindow) holds(size int) bool { return w.bytes == 0 || size <= w.bytes }

// pieceBytes returns a piece size such that two pieces and their headers fit in the window.
func (w *linkWindow) pieceBytes(most int) int {
	if w.bytes == 0 {
		return most
	}
	return min(most, w.bytes/2-1<<10)
}

// requestProbe triggers an early probe if chunks would otherwise wait for the next tick.
func (w *linkWindow) requestProbe() {
	if unprobed := w.ordered - w.probed; unprobed > int64(w.bytes/4) || unprobed > 0 && w.waiting != nil {
		wake(w.probeDue)
	}
}

// sentBytes returns the position after the last byte sent.
func (o *sender) sentBytes() int64 { return o.link.ordered + int64(o.flightBytes+o.bodies.bytes) }

// admits reports whether the window has room for a send queue's first chunk. If so, the caller must
// send it. A chunk larger than the window is sent alone. Small chunks may exceed the window,
// because consumers wait for them.
func (o *sender) admits(l *sendQueue, now time.Time) bool {
	w := &o.link
	if w.bytes == 0 {
		return true
	}
	load, size := int(o.sentBytes()-w.carried), len(l.chunks[0])
	if load+size > w.bytes/4 {
		w.used = now
	}
	hasTurn := w.waiting == nil || w.waiting == l
	fits := hasTurn && (load+size <= w.bytes || load < smallWindow*smallBytes)
	if size < smallBytes && w.waiting != l {
		fits = load < w.bytes+chunkMax
	}
	switch {
	case fits && w.waiting == l:
		w.waiting, w.second = w.second, nil
		o.wake() // the other send queue may only have been waiting for its turn
	case !fits && hasTurn:
		w.waiting, w.limited = l, true
	case !fits:
		w.second = l
	case w.second == l:
		w.second = nil
	}
	return fits
}

// tickLinks is called on every heartbeat with the reachable members. The first call enables the
// window.
func (o *sender) tickLinks(members []string, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w := &o.link
	w.members = members
	if max(w.worst, w.overdue(now)) >= linkFull || now.Sub(w.used) >= linkIdle {
		w.bytes, w.used = max(w.bytes/2, linkWindowMin), now
	}
	// The amount carried in one tick is safe to send at once. A larger window needs fewer probes.
	w.bytes = max(w.bytes, int(min(w.carried-max(w.ticked, w.growsFrom), linkWindowMax)))
	w.worst, w.ticked = 0, w.carried
	w.advance(now)
	if o.unordered() > 0 {
		o.wake()
	}
}

// probe returns the position for a probe that is about to be sent.
func (o *sender) probe() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.link.probed = o.link.ordered
	return o.link.probed
}

// noteProbeAck updates a path's measurements when a probe is acked.
func (o *sender) noteProbeAck(p probePath, position int64, sent, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w, trip := &o.link, now.Sub(sent)
	s := w.paths[p]
	if s == nil {
		s = &pathState{base: linkBusy} // the link may already have been congested for the first probe
		w.paths[p] = s
	}
	*s = pathState{carried: position, sent: sent, acked: now, base: min(s.base, trip)}
	if !w.counts(p, now) {
		return
	}
	delay := trip - s.base
	w.worst = max(w.worst, delay)
	if delay >= w.delay || now.Sub(w.delayed) >= quietAfter {
		w.delay, w.delayed = delay, now
	}
	if delay >= linkBusy {
		w.growsFrom = o.sentBytes()
	}
	w.advance(now)
	if w.waiting != nil {
		o.wake()
	}
}

// patience returns the window's timeout extension to callers outside the sender.
func (o *sender) patience() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.link.patience(time.Now())
}
