package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/internal/tick"
)

const (
	// trimEvery is how often the log is forced to the disk and the replicated log is trimmed behind
	// it.
	trimEvery = 2 * time.Second
	// trimMin is how many entries are worth a trim while the replicated log has room.
	trimMin = 64
	// trimBytes is the size from which on the replicated log is worth a trim of fewer entries.
	trimBytes = 4 << 20
	// stalledAfter is how long a node that is heard may receive nothing before it counts as away.
	stalledAfter = 30 * time.Second
)

// every calls f at an interval until the node is closed.
func (n *Node) every(interval time.Duration, f func()) {
	t := tick.New(interval)
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
			t.Next()
			f()
		}
	}
}

// keepTrimmed forces the log to the disk and trims the replicated log. A full replicated log lets
// no node write, lead or join. So besides the leader, every node trims whose chunks do not get in,
// member or not.
func (n *Node) keepTrimmed() {
	var synced uint64
	raised := false // the replicated log's limit is at least this node's setting
	lacking := 0
	n.every(trimEvery, func() {
		if at, _ := n.store.Following(); at != synced && n.store.Sync(n.ctx) == nil {
			synced = at
		}
		leads := n.Leads()
		if !leads {
			n.streamBytes.Store(0)
		}
		trims := leads || n.replicated.out.stuckFor(time.Now()) > trimEvery+n.o.disks.times(syncsPerWrite)
		if !trims && raised {
			return
		}
		info, err := n.s.info(n.ctx)
		if err != nil {
			return
		}
		if err := n.s.checkIdentity(info); err != nil {
			n.replicated.lose(err)
			return
		}
		if leads {
			n.streamBytes.Store(int64(info.State.Bytes) + n.bodyBytes())
		}
		if trims {
			n.trim(info)
		}
		raised = n.resize(info)
		if leads && n.store.Available() == nil {
			n.writePastBodies()
			n.removeServers()
			lacking = n.replenish(info, lacking)
		}
	})
}

// isNearlyFull reports whether less than an eighth of a limit is free.
func isNearlyFull(info *jetstream.StreamInfo, limit int64) bool {
	return limit > 0 && int64(info.State.Bytes) > limit-limit/8
}

// trim removes the front of the replicated log that no node needs any more. A member that is away
// keeps its place until the replicated log has outgrown the backlog or must be erased, and then
// starts with a copy of another log.
func (n *Node) trim(info *jetstream.StreamInfo) {
	bodies := n.bodyBytes()
	size := int64(info.State.Bytes) + bodies
	crowded := size >= n.o.BacklogBytes || isNearlyFull(info, info.Config.MaxBytes) || n.crowdsDisk(size) ||
		n.erasure.mustTrim(info.State.FirstTime)
	copying := func(r *jetstream.PeerInfo) bool { return !r.Current && !r.Offline }
	if c := info.Cluster; c != nil && !crowded && slices.ContainsFunc(c.Replicas, copying) {
		return // a server copies the replicated log from its front, and starts again when that is gone
	}
	s := n.situation(time.Now())
	first, floor := info.State.FirstSeq, s.firstNeeded(info.State.LastSeq, crowded)
	hasBodies := bodies > 0 || s.bodiesUntil() >= first
	isUrgent := hasBodies || crowded || s.hasPausedReplica() // it may wait at a damaged entry
	if floor <= first || floor < first+trimMin && size < trimBytes && !isUrgent {
		return
	}
	purge := func(ctx context.Context) (any, error) {
		return nil, n.s.s.Purge(ctx, jetstream.WithPurgeSequence(floor))
	}
	_, _, err := hedgedRequest[any]{
		every: apiSlow, limit: apiSlow, disks: n.o.disks, syncs: syncsPerWrite, request: purge,
	}.do(n.ctx)
	if err != nil && n.ctx.Err() == nil {
		n.o.log.Warnf("cannot trim the replicated log; will retry: %v", err)
	}
}

// writePastBodies adds an empty entry to an idle replicated log whose last entry keeps a member's
// bodies, because a trim never removes the last entry. The new entry keeps no bodies, so it is
// written once.
func (n *Node) writePastBodies() {
	applied, _ := n.store.Following()
	last, _ := n.s.split(applied)
	if !n.keepsBodiesAlone(last) {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, trimEvery)
	defer cancel()
	n.store.CatchUp(ctx) // the next round does it again
}

// keepsBodiesAlone reports whether a member's bodies wait for a trim past the last entry, and no
// member needs an earlier one.
func (n *Node) keepsBodiesAlone(last uint64) bool {
	s := n.situation(time.Now())
	return last != 0 && s.bodiesUntil() == last && s.firstNeeded(last, false) == last
}

// bodiesUntil returns the highest beat.BodiesUntil of the members.
func (s situation) bodiesUntil() (until uint64) {
	for _, p := range s.peers {
		until = max(until, p.beat.BodiesUntil)
	}
	return until
}

// hasPausedReplica reports whether a member's last heartbeat has beat.Paused.
func (s situation) hasPausedReplica() bool {
	return slices.ContainsFunc(s.peers, func(p peerState) bool { return p.beat.Paused })
}

// firstNeeded returns the lowest sequence that a member may read again, or 0 if that is not known.
// If the replicated log is crowded, it leaves out members that are away, provided that a majority
// remains: a trimmed entry exists only in the logs of those that were counted.
func (s situation) firstNeeded(last uint64, crowded bool) uint64 {
	floor, counted := last, 0
	for _, p := range s.peers {
		patience := quietAfter
		if p.Live { // a full replicated log has no room for the entry that declares it gone
			patience = max(patience, s.goneAfter)
		}
		away := p.silence >= patience || p.stall >= stalledAfter
		if crowded && away || p.beat.forgoes {
			continue
		}
		counted++
		floor = min(floor, p.beat.Need)
	}
	if counted == 0 || !s.isExternal && !s.isMajority(counted) {
		return 0
	}
	return floor
}
