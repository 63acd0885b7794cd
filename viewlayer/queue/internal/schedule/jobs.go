package schedule

import (
	"slices"
	"time"
)

// A worker with a prefetch of 1 waits for a claim after each job. Pace includes that wait, so the
// worker seldom qualifies as fast. Jobs measures the work alone.
//
// A preclaim that outlasts PreclaimFor returns to the queue, and may then reach another worker
// after later messages. So messages are preclaimed only while jobs are short and predictable.

const (
	// longJob is the longest job that allows preclaims, and limits the work that they cover.
	longJob = PreclaimFor * 3 / 5
	// jobJitter is the variation that scheduling and the network add to equal jobs.
	jobJitter = 20 * time.Millisecond
	// probation is how many short jobs must follow a long one. It makes preclaims rare in queues with
	// occasional long jobs.
	probation = 512
	// steadyBacklog is the minimum backlog per consumer for preclaiming by job length. A shorter one
	// goes to idle workers, and does not interrupt dispatch on append.
	steadyBacklog = 2 * SmallTake
	// SteadyTTL is the minimum message TTL for preclaiming by job length. If their node fails, the
	// messages wait for its expiry.
	SteadyTTL = time.Minute
)

// Jobs records the durations of a worker's most recent jobs.
type Jobs struct {
	lengths [TrustedFrom]time.Duration
	n       int
}

// Note records the time from a delivery to the return of its credit.
func (j *Jobs) Note(length time.Duration) {
	j.lengths[j.n%len(j.lengths)] = length
	j.n++
}

// Reset discards the recorded jobs, so that Target returns 0 until there are enough new ones.
func (j *Jobs) Reset() { j.n = 0 }

// Target returns how many messages the worker's buffer should hold. Its takes stay within
// SmallTake, so the Race shares them among the nodes.
func (j *Jobs) Target() int {
	if j.n < len(j.lengths) {
		return 0
	}
	sorted := j.lengths
	slices.Sort(sorted[:])
	median, longest := sorted[len(sorted)/2], sorted[len(sorted)-1]
	if longest > 2*median+jobJitter {
		return 0
	}
	return int(min(longJob/max(longest, 1), SmallTake-1))
}

// Workload tracks whether any of a queue's workers on this node recently ran a long job.
type Workload struct{ probation int }

func (w *Workload) Note(length time.Duration) {
	w.probation = max(w.probation-1, 0)
	if length > longJob {
		w.probation = probation
	}
}

// Allows reports whether workers may claim messages in advance: no recent job was long, and the
// backlog is large enough.
func (w *Workload) Allows(waiting, consumers int64) bool {
	return w.probation == 0 && waiting >= steadyBacklog*consumers
}
