package direct

import "time"

// A full replicated log throttles the producers, so their traffic says nothing about their needs.
// The node therefore also times the commits of its direct topics.

const (
	// The log counts as slow when every commit with batches has been late for lateFor. A commit is
	// late if it exceeds the fastest commit by a whole pack wait. This ignores both distant nodes and
	// elections, after which all commits finish together.
	lateFor = time.Second
	// Traffic below 1/trickleFactor of a busy node's cannot be what saturates the log.
	trickleFactor = 64
	// slowFor is how long a node counts as busy after the log was slow. Uploads relieve the log, so
	// only new writes through it can show whether they are still needed.
	slowFor = time.Minute
)

// logTimes tracks the latency of the replicated log.
type logTimes struct {
	commit     time.Duration // a moving average of the commits with batches
	remoteRefs time.Duration // a moving average of the commits that follow an upload

	// These describe the consecutive late commits since the one that ended at since.
	since          time.Time
	bytes, commits int
	took           time.Duration

	slowAt  time.Time
	batches time.Duration // the average commit when the log was slow
}

// NoteCommit records a write of the given size through the replicated log. quickest is the node's
// lowest commit latency.
func (n *Node) NoteCommit(now time.Time, l Limits, bytes int, took, quickest time.Duration) {
	t := &n.log
	t.commit = average(t.commit, took)
	if took-quickest <= n.wait(l) {
		t.since = time.Time{}
		return
	}
	if !t.since.IsZero() {
		t.bytes, t.commits, t.took = t.bytes+bytes, t.commits+1, t.took+took
		span := now.Sub(t.since)
		if span < lateFor {
			return
		}
		if float64(t.bytes)/span.Seconds() >= float64(busyFactor*l.Large)/trickleFactor {
			t.slowAt, t.batches = now, t.took/time.Duration(t.commits)
		}
	}
	t.since, t.bytes, t.commits, t.took = now, 0, 0, 0
}

// NoteRemoteRefs records the latency of committing an uploaded write to the replicated log.
func (n *Node) NoteRemoteRefs(took time.Duration) { n.log.remoteRefs = average(n.log.remoteRefs, took) }

func (t *logTimes) wasSlow(now time.Time) bool { return now.Sub(t.slowAt) < slowFor }

// isSlowerThan reports whether the log has recently been slower than an upload plus its remote
// references. Waiting for uploads then slows no producer, and rate checks would only saturate the
// log again. The result stays valid for the length of a producer's run.
func (t *logTimes) isSlowerThan(now time.Time, wait time.Duration) bool {
	return now.Sub(t.slowAt) < runTime && t.batches > wait+t.remoteRefs
}
