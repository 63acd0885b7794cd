package cluster

import (
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// These are the cluster's keys in the log, in addition to those of package roster.
const (
	leaderKey   = "cluster/leader" // the leader's name and epoch (membership.go)
	identityKey = "cluster/id"     // the stream that the log follows
)

// Member describes a node of the cluster. It is stored in the log, so nodes that have applied the
// same entries agree on it.
type Member roster.Member

// readMembers returns the members stored in a log, sorted by name.
func readMembers(s *logstore.Store) (ms []Member, err error) {
	stored, err := roster.ReadMembers(s)
	for _, m := range stored {
		ms = append(ms, Member(m))
	}
	return ms, err
}

// VersionError means that another node wrote data in a newer format. What describes the data, Got
// is its version, and Know is the highest version that this release supports.
type VersionError = roster.VersionError
