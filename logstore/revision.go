package logstore

import (
	"cmp"

	"github.com/polylog-broker/polylog/logstore/revision"
)

// Revision returns the revision that this store announces to a cluster and lets the views use.
func (s *Store) Revision() int {
	return min(cmp.Or(s.opts.PinnedRevision, revision.Latest), revision.Latest)
}

// AllHaveRevision reports whether every node that uses the log has at least this revision. Until
// then the views refuse the features that the revision adds. It takes no lock.
func (s *Store) AllHaveRevision(needed int) bool {
	return s.Revision() >= needed && (s.follower == nil || s.follower.seq.LowestRevision() >= needed)
}
