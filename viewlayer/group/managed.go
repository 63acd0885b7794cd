package group

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// In a managed group the coordinator assigns the partitions, and members only send heartbeats
// (KIP-848, KIP-932). The assignor gives each member a target. A member reaches it in steps: it
// first gives up the partitions that are no longer in its target, then gets the group's epoch, and
// then gets each new partition as soon as the previous owner has given it up.
//
// A managed group uses the member list of classic, whose generation is the group's epoch.

// Type says which protocol a group follows.
type Type uint8

const (
	Classic  Type = iota // the members assign the partitions among themselves
	Consumer             // the coordinator gives each partition to one member (KIP-848)
	Share                // all members read all partitions, and compete for records (KIP-932)
)

func (t Type) String() string { return [...]string{"Classic", "Consumer", "Share"}[t] }

const shareType = "share"

// managed is the part of a managed group that is derived from its members and from the topics.
type managed struct {
	owners   map[TopicPartition]*member // the member that has each partition, or has not released it yet
	topics   map[string]*topic.Topic    // the subscribed topics by Kafka name; nil if one is missing
	resolved time.Time                  // when topics was compared with the catalog
	patterns map[string]*pattern

	assignAfter time.Time            // the targets are not recomputed before this time
	stale       bool                 // the targets must be computed again
	changed     bool                 // the next targets get a new epoch even if they are the same
	unsaved     map[*member]struct{} // the members that the next flush writes

	isResubscribed bool // the next flush updates the remembered topics
}

// holding is the state of a member of a managed group.
type holding struct {
	subscribed
	epoch    int32
	previous int32      // the epoch that the member last sent; it may have missed the response
	away     bool       // a static member has left, and its partitions wait for its return
	assigned partitions // the member may read these
	revoking partitions // the member was told to give these up

	// The following fields are not stored.
	slot      int // the member's index in the group's list, and in its key
	target    []TopicPartition
	settled   bool                    // assigned equals target
	confirmed bool                    // the member has reported that it owns exactly assigned
	restored  bool                    // the member was read from the store, and has sent no heartbeat since
	revokeBy  time.Time               // the member is removed if it has not given up its partitions by then
	filter    filter                  // the inputs from which matched was computed
	mayRead   func(*topic.Topic) bool // as of the last heartbeat
}

// partitions is a set of partitions, each with the epoch in which the member got it.
type partitions map[TopicPartition]int32

// setOf converts a list to a set. It returns nil for a nil list.
func setOf(list []TopicPartition) partitions {
	if list == nil {
		return nil
	}
	set := make(partitions, len(list))
	for _, p := range list {
		set[p] = 0
	}
	return set
}

func (s partitions) has(p TopicPartition) bool {
	_, ok := s[p]
	return ok
}

func (s partitions) common(other partitions) (n int) {
	for p := range s {
		if other.has(p) {
			n++
		}
	}
	return n
}

func (s partitions) equal(other partitions) bool {
	return len(s) == len(other) && s.common(other) == len(s)
}

// sorted returns the partitions in order. It never returns nil.
func (s partitions) sorted() []TopicPartition {
	list := slices.AppendSeq(make([]TopicPartition, 0, len(s)), maps.Keys(s))
	slices.SortFunc(list, comparePartitions)
	return list
}

func comparePartitions(a, b TopicPartition) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}

// speaksClassic reports whether a member uses JoinGroup and SyncGroup.
func (m *member) speaksClassic() bool { return len(m.protocols) > 0 }

// manage makes the group a managed one. Its members must have their holding.
func (g *group) manage(kind Type) {
	g.kind, g.leader, g.protocolType = kind, "", consumerType
	if kind == Share {
		g.protocolType = shareType
	}
	g.managed = &managed{
		owners: map[TopicPartition]*member{}, patterns: map[string]*pattern{}, unsaved: map[*member]struct{}{}, stale: true,
	}
	for i, m := range g.members {
		m.slot, m.target = i, m.assigned.sorted()
		for _, held := range []partitions{m.assigned, m.revoking} {
			for p := range held {
				g.own(m, p)
			}
		}
	}
}

// own records the owner of a partition. The partitions of a share group have none.
func (g *group) own(m *member, p TopicPartition) {
	if g.kind == Consumer {
		g.owners[p] = m
	}
}

// touch marks the member to be written by the next flush.
func (g *group) touch(m *member) { g.unsaved[m] = struct{}{} }

// enter adds a member without a subscription.
func (g *group) enter(id, instance string) *member {
	m := &member{id: id, instance: instance, holding: &holding{slot: len(g.members), assigned: partitions{}, revoking: partitions{}}}
	g.enlist(m)
	g.state, g.stale, g.changed = Stable, true, true
	g.note("group '%s' has the new member %.200q", g.name.group, id)
	return m
}

// expel removes a member and frees its partitions. The last member takes its place in the list, so
// that no other key changes.
func (g *group) expel(now time.Time, m *member, why string) {
	g.note("group '%s' removed member %.200q, which %s", g.name.group, m.id, why)
	maps.Copy(m.revoking, m.assigned)
	g.free(m)
	last := g.members[len(g.members)-1]
	g.members[m.slot], last.slot = last, m.slot
	g.members = slices.Delete(g.members, len(g.members)-1, len(g.members))
	g.touch(last)
	delete(g.unsaved, m)
	delete(g.byID, m.id)
	delete(g.byInstance, m.instance)
	g.said -= m.size()
	g.stale, g.changed, g.isResubscribed = true, true, true
	if len(g.members) == 0 {
		g.state, g.since, g.assignAfter = Empty, now, time.Time{}
		g.nextEpoch()
	}
}

// free makes the partitions that the member was to give up available to others.
func (g *group) free(m *member) {
	for p := range m.revoking {
		delete(g.owners, p)
	}
	clear(m.revoking)
	m.revokeBy = time.Time{}
	g.touch(m)
}

func (g *group) nextEpoch() {
	g.generation++
	g.count.generations.Add(1)
	g.changed = false
}

// retarget computes the members' targets again if members, subscriptions or topics have changed.
func (g *group) retarget(now time.Time) error {
	if now.Before(g.assignAfter) {
		return nil
	}
	if err := g.resolve(now); err != nil || !g.stale {
		return err
	}
	if g.rematch(now) {
		if err := g.resolve(now); err != nil {
			return err
		}
	}
	g.assignAfter = now.Add(g.assignmentInterval())
	g.protocol = g.chooseAssignor()
	targets := assignors[g.protocol](g.subscribers())
	for i, m := range g.members {
		if !setOf(m.target).equal(setOf(targets[i])) {
			m.target, m.settled, g.changed = targets[i], false, true
		}
	}
	g.stale = false
	if g.changed {
		g.nextEpoch()
	}
	return nil
}

// reconcile moves a member one step towards its target. owned are the partitions that the member
// says it has, or nil if it does not report them.
//
// A new epoch alone is not written. After a restart adopt accepts it from the member.
func (g *group) reconcile(now time.Time, m *member, owned partitions) {
	stillOwns := func() bool { return g.kind == Consumer && (owned == nil || m.revoking.common(owned) > 0) }
	if len(m.revoking) > 0 {
		if stillOwns() {
			return
		}
		g.free(m)
	}
	if !m.settled {
		wanted := setOf(m.target)
		for p, since := range m.assigned {
			if !wanted.has(p) {
				delete(m.assigned, p)
				m.revoking[p], m.confirmed = since, false
				g.touch(m)
			}
		}
	}
	if len(m.revoking) > 0 {
		if stillOwns() {
			m.revokeBy = now.Add(m.rebalance)
			return
		}
		g.free(m)
	}
	m.epoch = g.generation
	if m.settled {
		return
	}
	for _, p := range m.target {
		if g.isAvailable(m, p) {
			m.assigned[p], m.confirmed = m.epoch, false
			g.own(m, p)
			g.touch(m)
		}
	}
	m.settled = len(m.assigned) == len(m.target)
}

// isAvailable reports whether the member lacks a partition that it could get now.
func (g *group) isAvailable(m *member, p TopicPartition) bool {
	return g.owners[p] == nil && !m.assigned.has(p)
}

// adopt accepts an epoch that an earlier coordinator gave the member without writing it.
func (g *group) adopt(m *member, epoch int32) {
	if m.restored && m.epoch < epoch && epoch <= g.generation {
		m.epoch = epoch
	}
}

func (g *group) reportedState() State {
	switch {
	case g.kind != Consumer || g.state == Empty:
		return g.state
	case g.stale:
		return Assigning
	case slices.ContainsFunc(g.members, func(m *member) bool { return !m.settled || m.epoch != g.generation }):
		return Reconciling
	}
	return Stable
}

// expire removes the members that are silent, or that keep partitions for too long.
func (g *group) expire(now time.Time) {
	for _, m := range slices.Clone(g.members) {
		switch {
		case !now.Before(m.deadline):
			g.expel(now, m, "sent no heartbeat for "+m.session.String())
		case !m.revokeBy.IsZero() && !now.Before(m.revokeBy):
			g.expel(now, m, "did not give up its partitions within "+m.rebalance.String())
		default:
			continue
		}
		g.count.membersLost.Add(1)
	}
	g.flush() // after a failure the group is read again, and the same members expire again
}
