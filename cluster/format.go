package cluster

import (
	"maps"
	"strconv"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// formatEntry is the entry of Member.Serves in which a node announces the highest log format that
// it reads. It cannot be a field of Member: every node encodes members into its own log, and an
// older node, which drops unknown fields, would diverge.
const formatEntry = "log-format"

// revisionEntry is the entry of Member.Serves in which a node announces its revision.
const revisionEntry = "revision"

const (
	sharingFormat = 2 // the log format that adds shared batches
	dealingFormat = 4 // the log format that adds dispatch by the log
)

// withFormat returns m with this release's log format and revision added to Serves.
func (m Member) withFormat() Member {
	serves := map[string]string{
		formatEntry:   strconv.Itoa(logstore.ProposalVersion),
		revisionEntry: strconv.Itoa(logstore.LatestRevision),
	}
	maps.Copy(serves, m.Serves)
	m.Serves = serves
	return m
}

// withoutFormat returns the member with only addresses in Serves.
func (m Member) withoutFormat() Member {
	m.Serves = maps.Clone(m.Serves)
	delete(m.Serves, formatEntry)
	delete(m.Serves, settingsEntry)
	delete(m.Serves, revisionEntry)
	return m
}

// format returns the highest log format that the member could read when it last joined.
func (m Member) format() int {
	v, err := strconv.Atoi(m.Serves[formatEntry])
	if err != nil {
		return 1
	}
	return v
}

func (m Member) readsShared() bool { return m.format() >= sharingFormat }

// revision returns the revision that the member had when it last joined; 0 if it announced none.
func (m Member) revision() int {
	v, err := strconv.Atoi(m.Serves[revisionEntry])
	if err != nil {
		return 0
	}
	return v
}

var _ logstore.SharingSequencer = (*replicatedLog)(nil)

// CanShare implements logstore.SharingSequencer.
func (r *replicatedLog) CanShare() bool { return r.canShare.Load() }

var _ logstore.RevisionSequencer = (*replicatedLog)(nil)

// LowestRevision implements logstore.RevisionSequencer.
func (r *replicatedLog) LowestRevision() int { return int(r.lowestRevision.Load()) }

// founders returns how many nodes must have joined before their revisions can enable features. Only
// a cluster that started empty waits, for its replica holders, since it has served nothing yet.
// Replicas are added only for nodes that have joined, so adding a seed never disables a feature.
func (r *replicatedLog) founders() int {
	if r.s.base > 0 {
		return 0
	}
	return min(len(r.o.Seeds), r.s.replicas)
}

// noteFormats updates CanShare and LowestRevision after the members have changed.
func (r *replicatedLog) noteFormats() {
	r.canShare.Store(r.roster.AllAre(func(m roster.Member) bool { return Member(m).readsShared() }, r.founders()))
	lowest := logstore.LatestRevision
	for lowest > 0 && !r.roster.AllAre(func(m roster.Member) bool { return Member(m).revision() >= lowest }, r.founders()) {
		lowest--
	}
	r.lowestRevision.Store(int32(lowest))
}
