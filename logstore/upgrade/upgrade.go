// Package upgrade explains why a feature that some reader of the log does not support is refused.
package upgrade

import "github.com/polylog-broker/polylog/logstore"

// Blocker returns what must happen before the features of a revision can be used, or "". The text
// ends a sentence such as "it can be set once".
func Blocker(s *logstore.Store, needed int) string {
	switch {
	case s.AllHaveRevision(needed):
		return ""
	case s.Revision() < needed:
		return "storage.pinned_revision is removed"
	}
	// A pinned member announces the same as an older release.
	return "all members of the cluster have joined and are upgraded, and none sets storage.pinned_revision"
}
