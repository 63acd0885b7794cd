package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/internal/tick"
)

const (
	// trimEvery is how often the local log is synced and the replicated log is trimmed.
	trimEvery = 2 * time.Second
	// trimMin is the minimum number of entries to trim, unless space is low.
	trimMin = 64
	// trimBytes is the stream size above which trimMin does not apply.
	trimBytes = 4 << 20
	// stalledAfter is how long a reachable node may make no progress before trimming treats it as
	// offline.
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

// keepTrimmed periodically syncs the local log and trims the replicated log. Normally only the
// leader trims. A full replicated log also blocks elections and joins, so any node whose writes are
// stuck trims too, even before it has joined.
func (n *Node) keepTrimmed() {
	var synced uint64
	raised := false // whether the replicated log's limit is at least this node's setting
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

// trim removes the front of the replicated log that no node needs any more. Entries are kept for an
// offline member until they exceed the backlog limit or must be erased. That member must then copy
// another node's log.
func (n *Node) trim(info *jetstream.StreamInfo) {
	bodies := n.bodyBytes()
	size := int64(info.State.Bytes) + bodies
	crowded := size >= n.o.BacklogBytes || isNearlyFull(info, info.Config.MaxBytes) || n.crowdsDisk(size) ||
		n.erasure.mustTrim(info.State.FirstTime)
	copying := func(r *jetstream.PeerInfo) bool { return !r.Current && !r.Offline }
	if c := info.Cluster; c != nil && !crowded && slices.ContainsFunc(c.Replicas, copying) {
		return // trimming would restart a replica's catch-up
	}
	s := n.situation(time.Now())
	first, localStart := info.State.FirstSeq, s.firstNeeded(info.State.LastSeq, crowded)
	hasBodies := bodies > 0 || s.bodiesUntil() >= first
	// A paused replica may be stuck at a damaged entry.
	isUrgent := hasBodies || crowded || s.hasPausedReplica()
	if localStart <= first || localStart < first+trimMin && size < trimBytes && !isUrgent {
		return
	}
	purge := func(ctx context.Context) (any, error) {
		return nil, n.s.s.Purge(ctx, jetstream.WithPurgeSequence(localStart))
	}
	_, _, err := hedgedRequest[any]{
		every: apiTimeout, limit: apiTimeout, disks: n.o.disks, syncs: syncsPerWrite, request: purge,
	}.do(n.ctx)
	if err != nil && n.ctx.Err() == nil {
		n.o.log.Warnf("cannot trim the replicated log; will retry: %v", err)
	}
}

// writePastBodies appends an empty entry if the last entry of an idle stream prevents bodies from
// being freed. Trimming never removes the last entry. The new entry refers to no body, so one is
// enough.
func (n *Node) writePastBodies() {
	applied, _ := n.store.Following()
	last, _ := n.s.split(applied)
	if !n.lastEntryPinsBodies(last) {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, trimEvery)
	defer cancel()
	n.store.CatchUp(ctx) // a failure is retried in the next round
}

// lastEntryPinsBodies reports whether only the stream's last entry prevents a member's bodies from
// being freed.
func (n *Node) lastEntryPinsBodies(last uint64) bool {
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
// If crowded is set, it ignores offline members. A majority must remain, because trimmed entries
// survive only in the logs of the counted members.
func (s situation) firstNeeded(last uint64, crowded bool) uint64 {
	localStart, counted := last, 0
	for _, p := range s.peers {
		patience := quietAfter
		if p.Live { // use the timeout, since a full stream cannot record the member's expiry
			patience = max(patience, s.goneAfter)
		}
		away := p.silence >= patience || p.stall >= stalledAfter
		if crowded && away || p.beat.forgoes {
			continue
		}
		counted++
		localStart = min(localStart, p.beat.Need)
	}
	if counted == 0 || !s.isExternal && !s.isMajority(counted) {
		return 0
	}
	return localStart
}
