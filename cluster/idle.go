package cluster

import (
	"slices"
	"time"
)

// Probes and pulses are needed only on links that carry data. In an idle cluster they would be most
// of the messages, and each message wakes several threads on each node. So an idle node sends no
// pulses and few probes. Its heartbeats go on, and anything unusual in them ends the idleness.

const (
	// idleAfter is how long a node must be inactive to count as idle.
	idleAfter = quietAfter
	// idleEvery is how often an idle node sends a probe, and compares clocks that agree.
	idleEvery = 2 * time.Second
)

// progress holds the bytes that a node has sent and the last sequence that it has received.
type progress struct {
	sent     int64
	received uint64
}

// idleness detects an idle node by comparing its activity at each heartbeat. One goroutine owns it.
type idleness struct {
	seen         progress
	published    uint64
	busy, probed time.Time
}

// tick reports whether the node is idle, and whether to send a probe at this beat. published counts
// all bytes that the node has sent to NATS, including responses and log copies. isCalm means that
// nothing is in flight and all members are healthy.
func (i *idleness) tick(p progress, published uint64, isCalm bool, now time.Time) (isIdle, probes bool) {
	if !isCalm || p != i.seen || published-i.published >= smallBytes || i.busy.IsZero() {
		i.busy = now
	}
	i.seen, i.published = p, published
	isIdle = now.Sub(i.busy) >= idleAfter
	if probes = !isIdle || now.Sub(i.probed) >= idleEvery; probes {
		i.probed = now
	}
	return isIdle, probes
}

// isCalm reports whether all members hear each other, and have received the same entries.
func (s situation) isCalm(received uint64) bool {
	return !slices.ContainsFunc(s.peers, func(p peerState) bool {
		return !p.Live || !p.isNeighbour() || len(p.beat.Misses) > 0 || p.beat.Last != received || p.beat.Paused
	})
}

// calm returns the total bytes sent, and reports whether all of them were acknowledged and no probe
// ack is overdue.
func (o *sender) calm(now time.Time) (sent int64, isCalm bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	sent = o.sentBytes()
	return sent, sent == o.link.carried && o.link.waiting == nil && o.link.overdue(now) < linkBusy
}

// skipProbe advances the paths' timestamps for a skipped probe, so that its missing ack does not
// count as a delay.
func (o *sender) skipProbe() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.link.paths {
		s.sent, s.acked = s.sent.Add(beatEvery), s.acked.Add(beatEvery)
	}
}
