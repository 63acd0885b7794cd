package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/revision"
)

// formatEntry is the entry of Member.Serves in which a node announces the highest log format that
// it reads. It cannot be a field of Member: every node encodes members into its own log, and an
// older node, which drops unknown fields, would diverge.
const formatEntry = "log-format"

// revisionEntry is the entry of Member.Serves in which a node announces its revision.
const revisionEntry = "revision"

// withFormat returns m with this release's log format and revision added to Serves.
func (m Member) withFormat() Member {
	serves := map[string]string{
		formatEntry:   strconv.Itoa(logstore.ProposalVersion),
		revisionEntry: strconv.Itoa(revision.Latest),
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

// revision returns the revision that the member had when it last joined; 0 if it announced none.
func (m Member) revision() int {
	v, err := strconv.Atoi(m.Serves[revisionEntry])
	if err != nil {
		return 0
	}
	return v
}

// LowestRevision implements logstore.Sequencer.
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

// noteRevisions updates LowestRevision after the members have changed.
func (r *replicatedLog) noteRevisions() {
	lowest := revision.Latest
	for lowest > 0 && !r.roster.AllAre(func(m roster.Member) bool { return Member(m).revision() >= lowest }, r.founders()) {
		lowest--
	}
	r.lowestRevision.Store(int32(lowest))
}

// checkReleases refuses to join while a running member has a revision below revision.Oldest. The
// roster alone cannot tell: after a full stop it still lists the revisions of the old release. An
// old node that starts later stops by itself, at the first chunk that it cannot read.
func (n *Node) checkReleases(ctx context.Context) error {
	members, err := readMembers(n.store)
	members = slices.DeleteFunc(members, func(m Member) bool { return !m.Live || m.revision() >= revision.Oldest })
	if err != nil || len(members) == 0 {
		return err
	}
	greetings, err := sayHello(ctx, n.p.b.nc, n.o, helloWait)
	return cmp.Or(err, refuseOld(members, greetings))
}

// refuseOld returns an error if one of the members still runs, and not this release or a later one.
func refuseOld(members []Member, greetings []greeting) error {
	for _, m := range members {
		if slices.ContainsFunc(greetings, func(g greeting) bool { return g.Node == m.Name && g.Revision == 0 }) {
			return fmt.Errorf("node '%s' runs a release before 0.10.0, or pins a revision below %d: upgrade all "+
				"nodes to 0.10.0 and remove storage.pinned_revision first, or stop all nodes and then "+
				"start them with this release", m.Name, revision.Oldest)
		}
	}
	return nil
}
