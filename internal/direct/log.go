package direct

import "time"

// A full replicated log throttles the producers, so their traffic says nothing about their needs.
// The node therefore also times the commits of its direct topics.

const (
	// The log is slow when every commit with batches has been late for lateFor. A commit is late if it
	// takes a whole wait longer than the quickest one. So neither distant nodes make the log slow, nor
	// does an election, after which all commits end together.
	lateFor = time.Second
	// trickleFactor is how much less than a busy node's traffic cannot have filled the log.
	trickleFactor = 64
	// slowFor is how long a node counts as busy after that. Uploads relieve the log, so only new
	// writes through it can show whether they are still needed.
	slowFor = time.Minute
)

// logTimes is what a node knows of the replicated log's speed.
type logTimes struct {
	commit time.Duration // a moving average of the commits with batches
	stubs  time.Duration // and of those that follow an upload

	// These describe the late commits in a row, after the one that ended at since.
	since          time.Time
	bytes, commits int
	took           time.Duration

	slowAt  time.Time
	batches time.Duration // the average commit when the log was slow
}

// NoteCommit follows a write that has gone through the replicated log with so many bytes.
// quickest is the least time that any commit of the node has taken.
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

// NoteStubs follows the commit of an uploaded write in the replicated log.
func (n *Node) NoteStubs(took time.Duration) { n.log.stubs = average(n.log.stubs, took) }

func (t *logTimes) wasSlow(now time.Time) bool { return now.Sub(t.slowAt) < slowFor }

// isSlowerThan reports whether the log has lately taken longer than an upload and its stubs do. No
// producer can then fall behind by waiting, and checks of their pace would fill the log again.
// That knowledge lasts as long as a producer's run.
func (t *logTimes) isSlowerThan(now time.Time, wait time.Duration) bool {
	return now.Sub(t.slowAt) < runTime && t.batches > wait+t.stubs
}
