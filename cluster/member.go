package cluster

import (
	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
)

// Keys of the log that the cluster has beside those of its roster.
const (
	leaderKey   = "cluster/leader" // name and epoch of who leads (membership.go)
	identityKey = "cluster/id"     // the stream that the log follows
)

// Member is a node of the cluster, as everybody sees it. It is in the log, and so the same on every
// node that has applied as much of the replicated log.
type Member roster.Member

// readMembers returns the members that a log knows, by name.
func readMembers(s *logstore.Store) (ms []Member, err error) {
	stored, err := roster.ReadMembers(s)
	for _, m := range stored {
		ms = append(ms, Member(m))
	}
	return ms, err
}

// VersionError means that another node of the cluster writes what this program does not know. What
// names it, Got is its version, and Know the highest that this program reads.
type VersionError = roster.VersionError
