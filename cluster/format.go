package cluster

import (
	"maps"
	"strconv"

	"github.com/polylog-broker/polylog/logstore"
)

// formatEntry is the entry of Member.Serves in which a node announces the highest log format that
// it reads. It cannot be a field of Member: every node encodes members into its own log, and an
// older node, which drops unknown fields, would come to another state.
const formatEntry = "log-format"

// sharingFormat is the log format that adds shared batches.
const sharingFormat = 2

// withFormat returns the member with the announcement of this program's log format.
func (m Member) withFormat() Member {
	serves := map[string]string{formatEntry: strconv.Itoa(logstore.ProposalVersion)}
	maps.Copy(serves, m.Serves)
	m.Serves = serves
	return m
}

// withoutFormat returns the member with only addresses in Serves.
func (m Member) withoutFormat() Member {
	m.Serves = maps.Clone(m.Serves)
	delete(m.Serves, formatEntry)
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

// allRead reports whether every node is known to read a log format. Offline members count, because
// they will follow the order or copy a log. So do seeds that have not joined yet.
func (r *roster) allRead(format, seeds int) bool {
	for _, m := range r.members {
		if m.format() < format {
			return false
		}
	}
	return len(r.writers) >= max(seeds, 1) // writers include the nodes that were removed
}

var _ logstore.SharingSequencer = (*order)(nil)

// CanShare implements logstore.SharingSequencer.
func (r *order) CanShare() bool { return r.canShare.Load() }

// noteFormats updates CanShare after the members have changed.
func (r *order) noteFormats() { r.canShare.Store(r.roster.allRead(sharingFormat, len(r.o.Seeds))) }
