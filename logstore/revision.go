package logstore

import "github.com/polylog-broker/polylog/logstore/revision"

// These constants are aliases. See package revision for the features that each revision adds.
const (
	// Revision is the first revision, the one that AllUpgraded asks for.
	Revision = revision.First
	// LatestRevision is the revision of this program.
	LatestRevision = revision.Latest
)

// UpgradingSequencer is a Sequencer whose followers may run older programs.
type UpgradingSequencer interface {
	Sequencer
	// AllUpgraded reports whether every follower has at least Revision.
	AllUpgraded() bool
}

// RevisionSequencer is a Sequencer that knows the revisions of its followers.
type RevisionSequencer interface {
	Sequencer
	// LowestRevision returns the lowest revision among the followers.
	LowestRevision() int
}

// Revision returns the revision that this store announces to a cluster and lets the views use.
func (s *Store) Revision() int {
	switch {
	case s.opts.Downgradable:
		return Revision
	case s.opts.PinnedRevision > 0:
		return min(s.opts.PinnedRevision, LatestRevision)
	}
	return LatestRevision
}

// AllUpgraded reports whether every node that uses the log has at least Revision.
func (s *Store) AllUpgraded() bool { return s.AllHaveRevision(Revision) }

// AllHaveRevision reports whether every node that uses the log has at least this revision. Until
// then the views refuse the features that the revision adds. It takes no lock.
func (s *Store) AllHaveRevision(revision int) bool {
	if own := s.Revision(); own < LatestRevision && revision > own {
		return false
	}
	if s.follower == nil {
		return true
	}
	switch seq := s.follower.seq.(type) {
	case RevisionSequencer:
		return seq.LowestRevision() >= revision
	case UpgradingSequencer:
		return seq.AllUpgraded()
	}
	return true
}
