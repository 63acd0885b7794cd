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

	stillWatched = "the importer has just started, and is checking whether the group commits without members"
	stillCommits = "it has no members, but its offsets at the source keep advancing; stop the consumers that assign their own partitions"
)

// commitWatch detects consumers that commit offsets without joining their group, as Flink does. A
// single advance does not count, because it can be a reset or the last commit of a member.
type commitWatch struct {
	advanced  time.Time // when the offsets were last seen to advance
	busyUntil time.Time // when the consumer will have missed two commits
	// unsureUntil is when a group without members has been watched for long enough to count as idle.
	// It is set only for groups that had no members when the importer started.
	unsureUntil time.Time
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
	if now.Before(w.unsureUntil) && w.advanced.IsZero() {
		w.unsureUntil = now.Add(commitQuietMin)
	}
	w.advanced = now
}

// noteCommits is called before a new reading replaces g.committed.
func (k *Kafka) noteCommits(name string, fetched kadm.OffsetResponses) {
	// While the group runs at Polylog, a standby importer commits its offsets at the source too.
	if g, h := k.groups[name], k.groupsHere[name]; g.active || h != nil && h.Members > 0 {
		g.commits = commitWatch{}
	} else if k.readAt.IsZero() {
		g.commits.unsureUntil = time.Now().Add(commitQuietMin)
	} else {
		g.commits.note(g.committed, fetched, time.Now())
	}
}

// commitBlocker returns why a group without members must wait, or "".
func (k *Kafka) commitBlocker(name string) string {
	switch g := k.groups[name]; {
	case g == nil:
	case k.readAt.Before(g.commits.busyUntil):
		return stillCommits
	case k.readAt.Before(g.commits.unsureUntil):
		return stillWatched
	}
	return ""
}
