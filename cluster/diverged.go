package cluster

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A partitioned Raft leader keeps appending entries that are never committed. When it returns as a
// follower, NATS removes them at one entry per two seconds, and the server does not count toward
// quorum until then. A snapshot on the leader avoids this: a follower that is behind the snapshot
// has its whole log replaced at once.

const (
	// divergedAfter is how long a responsive follower may make no progress, assuming fast disks.
	divergedAfter = 2 * time.Second
	// snapshotRetry is short because NATS takes no snapshot while it sends entries to a follower, and
	// the pauses between those attempts are brief.
	snapshotRetry = 20 * time.Millisecond
)

// rescueFollowers takes a snapshot whenever the embedded server leads the stream and a follower is
// stuck. The meta group is left alone: it has few entries, and a forced snapshot may miss an entry
// that is being applied.
func (n *Node) rescueFollowers() {
	b := n.p.b
	if b.srv == nil {
		return
	}
	watch := followerWatch{node: n.o.Node, disks: n.o.disks, group: b.ledGroup}
	n.every(divergedAfter, func() {
		stuck := watch.needsSnapshot(time.Now())
		for end := time.Now().Add(divergedAfter); stuck && n.ctx.Err() == nil && time.Now().Before(end); {
			if b.srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, n.o.streamName()) == nil {
				return
			}
			time.Sleep(snapshotRetry)
		}
	})
}

// followerWatch compares samples of the Raft group that a node leads.
type followerWatch struct {
	node  string
	disks *slowDisks
	group func() server.RaftzGroup

	last   server.RaftzGroup
	lastAt time.Time
}

// needsSnapshot reports whether a follower is stuck and the leader can afford a snapshot. A
// snapshot blocks writes and Raft heartbeats for several syncs. It is therefore skipped if the
// follower is merely slow, or if the leader's disk is so slow that it would lose leadership.
func (w *followerWatch) needsSnapshot(now time.Time) bool {
	if now.Sub(w.lastAt) < w.disks.times(syncsPerWrite) || w.disks.of(w.node) >= unelectableSync {
		return false
	}
	before := w.last
	w.last, w.lastAt = w.group(), now
	return hasStuckFollower(&before, &w.last)
}

// ledGroup returns the stream's Raft group if the embedded server leads it, or else the zero value.
func (b *natsServer) ledGroup() server.RaftzGroup {
	if accounts := b.srv.Raftz(&server.RaftzOptions{AccountFilter: server.DEFAULT_GLOBAL_ACCOUNT}); accounts != nil {
		for _, groups := range *accounts {
			for _, g := range groups {
				if g.Leader == g.ID {
					return g
				}
			}
		}
	}
	return server.RaftzGroup{}
}

// hasStuckFollower reports whether a responsive follower was behind and has made no progress
// between two samples.
func hasStuckFollower(before, now *server.RaftzGroup) bool {
	for id, was := range before.Peers {
		is := now.Peers[id]
		silence, err := time.ParseDuration(is.LastSeen)
		if err == nil && silence < divergedAfter &&
			was.LastReplicatedIndex < before.Committed && is.LastReplicatedIndex <= was.LastReplicatedIndex {
			return true
		}
	}
	return false
}
