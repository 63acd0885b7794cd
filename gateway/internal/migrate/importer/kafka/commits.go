package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	// commitQuietMin is twice Kafka's default auto.commit.interval.ms.
	commitQuietMin = 10 * time.Second
	// commitIntervalMax is the longest time between two commits that count as one consumer's.
	commitIntervalMax = 5 * time.Minute

	stillCommits = "it has no members, but its offsets at the source keep advancing; stop the consumers that assign their own partitions"
)

// commitWatch detects consumers that commit offsets without joining their group, as Flink does. A
// single advance does not count, because it can be a reset or the last commit of a member.
type commitWatch struct {
	advanced  time.Time // when the offsets were last seen to advance
	busyUntil time.Time // when the consumer will have missed two commits
}

// note compares two readings of a group without members.
func (w *commitWatch) note(before, after kadm.OffsetResponses, now time.Time) {
	hasAdvanced := false
	after.Each(func(o kadm.OffsetResponse) {
		old, found := before.Lookup(o.Topic, o.Partition)
		hasAdvanced = hasAdvanced || found && old.Err == nil && o.Err == nil && o.At > old.At
	})
	if !hasAdvanced {
		return
	}
	if interval := now.Sub(w.advanced); interval <= commitIntervalMax {
		w.busyUntil = now.Add(max(commitQuietMin, 2*interval))
	}
	w.advanced = now
}

// noteCommits is called before a new reading replaces g.committed.
func (k *Kafka) noteCommits(name string, fetched kadm.OffsetResponses) {
	// While the group runs at Polylog, a standby importer commits its offsets at the source too.
	if g, h := k.groups[name], k.groupsHere[name]; g.active || h != nil && h.Members > 0 {
		g.commits = commitWatch{}
	} else {
		g.commits.note(g.committed, fetched, time.Now())
	}
}

// commitObstacle returns why a group without members must wait, or "".
func (k *Kafka) commitObstacle(name string) string {
	if g := k.groups[name]; g != nil && k.readAt.Before(g.commits.busyUntil) {
		return stillCommits
	}
	return ""
}
