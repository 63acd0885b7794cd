package cluster

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A Raft follower syncs each entry by itself, as its leader does. So it gains nothing on a leader
// that syncs all the time, which takes little load on a slow disk. The leader therefore takes
// snapshots while a follower lags or is away:
//
//   - A follower that returns fetches the messages up to the snapshot, and syncs them once. The
//     snapshot must be there by then, because the leader sends thousands of entries at once.
//   - A follower that has its entries queued goes on with them while the leader takes a snapshot.

// snapshotAfter is the fewest entries between two such snapshots. It is below lagMax, so that a
// follower is up to date as soon as it has returned.
const snapshotAfter = lagMax / 2

// snapshotForLaggingFollowers acts whenever the embedded server leads the stream.
func (n *Node) snapshotForLaggingFollowers() {
	b := n.p.b
	if b.srv == nil {
		return
	}
	var tried uint64 // a snapshot that NATS refuses has cost its syncs too
	n.every(beatEvery, func() {
		for _, group := range raftGroups(b.srv) {
			if group.Group() == metaGroup || !group.Leader() {
				continue
			}
			_, _, applied := group.Progress()
			if tried = min(tried, applied); n.situation(time.Now()).shouldSnapshot(applied-tried, group.Peers()) {
				tried = applied
				b.srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, n.o.streamName()) // another one follows
			}
		}
	})
}

// shouldSnapshot decides for a leader that has applied this many entries since it last tried. A
// leader with a slow disk takes no snapshots, because each would hold up all writes for a second.
func (s situation) shouldSnapshot(entries uint64, followers []*server.Peer) bool {
	isSlowLeader := func(p peerState) bool { return p.Name == s.self.Node && p.slowSync >= slowWarning }
	// NATS resumes a replica only in a moment in which it syncs no entry.
	isPaused := func(p peerState) bool { return p.isHeard() && p.beat.Paused }
	lags := func(p *server.Peer) bool { return p.Lag >= snapshotAfter }
	return entries >= snapshotAfter && !slices.ContainsFunc(s.peers, isSlowLeader) &&
		(slices.ContainsFunc(followers, lags) || slices.ContainsFunc(s.peers, isPaused))
}
