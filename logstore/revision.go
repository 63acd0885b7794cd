package logstore

// Revision numbers what this program's views do with the keys and records of a log. It rises with
// each release that has features which an older node of the same cluster would get wrong.
const Revision = 1

// UpgradingSequencer is a Sequencer whose followers may run older programs.
type UpgradingSequencer interface {
	Sequencer
	// AllUpgraded reports whether every store that follows the order has at least this Revision.
	AllUpgraded() bool
}

// AllUpgraded reports whether every node that uses the log has at least this Revision. Until then
// the views refuse the features that the revision adds.
func (s *Store) AllUpgraded() bool {
	if s.follower == nil {
		return true
	}
	seq, mixes := s.follower.seq.(UpgradingSequencer)
	return !mixes || seq.AllUpgraded()
}
