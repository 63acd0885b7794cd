// Package upgrade builds the error for a feature that some reader of the log does not support yet.
// All features use it, so that the error always states the actual cause.
package upgrade

import (
	"strings"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// These obstacles each end a sentence such as "quotas can be set once".
const (
	// Members is the obstacle during a rolling upgrade.
	Members      = "all members of the cluster have joined and are upgraded"
	ownSetting   = "storage.downgradable is off"
	ownPin       = "storage.pinned_revision is removed"
	otherSetting = Members + ", and " + ownSetting + " on each"
	otherPin     = Members + ", and none sets storage.pinned_revision"
)

// OldestPin is the lowest value of storage.pinned_revision, the revision of 0.6.0. A lower pin
// would turn off features that a running broker depends on, such as transactions and stored users.
const OldestPin = 6

// Obstacle returns what must happen before the features of a revision can be used, or "".
func Obstacle(s *logstore.Store, needed int) string {
	switch {
	case s.AllHaveRevision(needed):
		return ""
	case s.Revision() < needed && s.Revision() == revision.First:
		return ownSetting
	case s.Revision() < needed:
		return ownPin
	case s.AllUpgraded() && !s.AllHaveRevision(revision.First+1): // the setting announces the first
		return otherSetting
	case s.AllHaveRevision(OldestPin): // a pinned member announces the same as an older release
		return otherPin
	}
	return Members
}

// Check returns nil if the features of a revision can be used. Otherwise the error wraps kind,
// whose text must name Members, and names the present obstacle in its place.
func Check(s *logstore.Store, needed int, kind error) error {
	switch obstacle := Obstacle(s, needed); obstacle {
	case "":
		return nil
	case Members:
		return kind
	default:
		return refusal{kind, obstacle}
	}
}

type refusal struct {
	kind     error
	obstacle string
}

func (r refusal) Error() string { return strings.Replace(r.kind.Error(), Members, r.obstacle, 1) }
func (r refusal) Unwrap() error { return r.kind }
