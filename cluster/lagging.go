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

// snapshotForFollowers takes snapshots for followers that lag or are stuck (diverged.go), whenever
// the embedded server leads the stream. The meta group is left alone: it has few entries, and a
// snapshot that is asked for from outside may miss one that is being applied.
func (n *Node) snapshotForFollowers() {
	b := n.p.b
	if b.srv == nil {
		return
	}
	snapshot := func() error { return b.srv.JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, n.o.streamName()) }
	watch := followerWatch{node: n.o.Node, disks: n.o.disks, group: b.ledGroup}
	var tried uint64 // a snapshot that NATS refuses has cost its syncs too
	n.every(beatEvery, func() {
		if watch.needsSnapshot(time.Now()) {
			for end := time.Now().Add(divergedAfter); n.ctx.Err() == nil && time.Now().Before(end) && snapshot() != nil; {
				time.Sleep(snapshotRetry)
			}
		} else if group := b.streamNode(); group != nil && group.Leader() {
			_, _, applied := group.Progress()
			if tried = min(tried, applied); applied-tried >= snapshotAfter && n.situation(time.Now()).shouldSnapshot(group.Peers()) {
				tried = applied
				snapshot() // another one follows
			}
		}
	})
}

// shouldSnapshot decides for the leader of these replicas, of which it is one. A leader with a slow
// disk takes no snapshots, because each would hold up all writes for a second.
//
// A majority must be whole and keep up. Every other majority then has a replica that needs no
// snapshot, and that can lead (interim.go).
func (s situation) shouldSnapshot(replicas []*server.Peer) bool {
	whole, isNeeded := 0, false
	for _, r := range replicas {
		i := slices.IndexFunc(s.peers, func(p peerState) bool { return voterOf(p.Server) == voterID(r.ID) && p.isRunning() })
		switch {
		case i >= 0 && s.peers[i].Name == s.self.Node && s.peers[i].slowSync >= slowWarning:
			return false
		// NATS resumes a replica only in a moment in which it syncs no entry.
		case r.Lag >= snapshotAfter, i >= 0 && s.peers[i].beat.Paused:
			isNeeded = true
		case i >= 0:
			whole++
		}
	}
	return isNeeded && 2*whole > len(replicas)
}
