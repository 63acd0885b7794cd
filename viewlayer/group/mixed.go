package group

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A live group changes its protocol one member at a time. The first member with the new protocol
// makes a classic group a managed one. The coordinator then acts as the leader of the classic
// members: each of their joins is a step towards the target. When only classic members are left,
// the group becomes classic again.

// upgrade makes a classic group a managed one. Its members keep their partitions.
func (g *group) upgrade(now time.Time, kind Type) error {
	if len(g.members) > 0 && g.protocolType != consumerType {
		return &TypeError{g.name.group, Classic}
	}
	holdings, err := g.classicHoldings()
	if err != nil {
		return err
	}
	for _, m := range slices.Clone(g.members) {
		if m.fresh { // it may not know its id, and has no partitions
			g.remove(m)
			continue
		}
		g.said -= m.size()
		m.holding, m.assignment = holdings[m], nil
		g.said += m.size()
		m.alive(now)
	}
	g.dissolve(&RebalanceInProgressError{g.name.group})
	clear(g.pending)
	g.deadline, g.initial = time.Time{}, false
	g.manage(kind)
	for _, m := range g.members {
		g.state = Stable
		g.touch(m)
	}
	g.changed = true
	return nil
}

// classicHoldings returns what the members of a classic group subscribe to and own. A cooperative
// member may still have a partition that it owned at its last join, and that is assigned to nobody.
func (g *group) classicHoldings() (map[*member]*holding, error) {
	holdings, taken := map[*member]*holding{}, partitions{}
	take := func(into partitions, p TopicPartition) {
		if !taken.has(p) {
			into[p], taken[p] = g.generation, 0
		}
	}
	for _, m := range g.members {
		var a kmsg.ConsumerMemberAssignment
		if len(m.assignment) > 0 && (a.ReadFrom(m.assignment) != nil || len(a.UserData) > 0) {
			return nil, &InconsistentProtocolError{g.name.group, "its members use an assignor with custom user data; stop them before the group changes its protocol"}
		}
		holdings[m] = &holding{epoch: g.generation, assigned: partitions{}, revoking: partitions{}}
		for _, t := range a.Topics {
			for _, p := range g.named(t.Topic, t.Partitions) {
				take(holdings[m].assigned, p)
			}
		}
	}
	for _, m := range g.members {
		names, owned, err := g.readSubscription(m.protocols)
		if err != nil {
			return nil, err
		}
		holdings[m].names = names
		for p := range owned {
			take(holdings[m].revoking, p)
		}
	}
	return holdings, nil
}

// named returns partitions of the topic with this Kafka name, or none if it does not exist.
func (g *group) named(name string, numbers []int32) (list []TopicPartition) {
	t, _ := g.findTopic(name)
	for _, n := range numbers {
		if t != nil && n >= 0 && int(n) < len(t.Shards) {
			list = append(list, TopicPartition{t.ID, n})
		}
	}
	return list
}

// readSubscription returns the topics and the partitions that a classic member names in its join. A
// member with an eager assignor names no partitions, because it releases them before joining.
func (g *group) readSubscription(protocols []Protocol) (names []string, owned partitions, err error) {
	owned = partitions{}
	for _, protocol := range protocols {
		var s kmsg.ConsumerMemberMetadata
		if s.ReadFrom(protocol.Metadata) != nil {
			return nil, nil, &InconsistentProtocolError{g.name.group, "the metadata of a member is not a consumer's subscription"}
		}
		names = append(names, s.Topics...)
		for _, t := range s.OwnedPartitions {
			for _, p := range g.named(t.Topic, t.Partitions) {
				owned[p] = 0
			}
		}
	}
	return sortedSet(names), owned, nil
}

// classicAssignment returns the member's partitions as the leader of a classic group writes them.
func (g *group) classicAssignment(m *member) []byte {
	var a kmsg.ConsumerMemberAssignment
	for id, numbers := range ByTopic(m.assigned.sorted()) {
		if t, err := g.c.opts.Topics.FindID(id); err == nil {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic.KafkaName(t.Name), Partitions: numbers})
		}
	}
	return a.AppendTo(nil)
}

// classicSubscription returns the member's topics as a classic member writes them.
func (m *member) classicSubscription() []byte {
	names := slices.DeleteFunc(slices.Clone(m.all()), func(name string) bool { return len(name) > NameMax })
	return (&kmsg.ConsumerMemberMetadata{Topics: names}).AppendTo(nil)
}

// joinMixed lets a classic member join a managed group. It is answered at once, as a follower.
func (g *group) joinMixed(now time.Time, r *JoinRequest) (JoinResult, error) {
	if r.Session < g.rules.sessionMin || r.Session > g.rules.sessionMax {
		return JoinResult{}, &InvalidSessionTimeoutError{r.Session, g.rules.sessionMin, g.rules.sessionMax}
	}
	if g.kind == Share {
		return JoinResult{}, &InconsistentProtocolError{r.Group, "it is a share group"}
	}
	if err := g.agrees(r); err != nil {
		return JoinResult{}, err
	}
	id := r.MemberID
	if id == "" {
		id = g.newMemberID(r)
		if r.InstanceID == "" && r.RequireID {
			return JoinResult{}, &MemberIDRequiredError{id}
		}
	} else if r.InstanceID != "" {
		if _, err := g.check(id, r.InstanceID); err != nil {
			return JoinResult{}, err
		}
	}
	known, err := g.predecessor(id, r.InstanceID)
	if err != nil {
		return JoinResult{}, err
	}
	names, owned, err := g.readSubscription(r.Protocols)
	requested := subscribed{names: names}
	if err == nil {
		err = g.admitManaged(known, (&member{id: id, instance: r.InstanceID, clientID: r.ClientID, protocols: r.Protocols, holding: &holding{subscribed: requested}}).size())
	}
	if err != nil {
		return JoinResult{}, err
	}
	m := g.memberFor(id, r.InstanceID, r.ClientID, r.Host, r.Protocols)
	m.session, m.rebalance, m.unreadable = r.Session, r.Rebalance, sortedSet(r.Unreadable)
	m.alive(now)
	if len(m.revoking) == 0 {
		m.revokeBy = time.Time{}
	}
	g.subscribe(m, requested)
	err = g.step(now, m, owned)
	return JoinResult{MemberID: id, Generation: m.epoch, ProtocolType: consumerType, Protocol: r.Protocols[0].Name}, err
}

// classicMember finds a classic member of a managed group, and renews its session.
func (g *group) classicMember(now time.Time, memberID, instanceID string, generation int32) (*member, error) {
	m, err := g.check(memberID, instanceID)
	switch {
	case err != nil:
		return nil, err
	case !m.speaksClassic():
		return nil, &UnknownMemberError{g.name.group, memberID, instanceID}
	case generation != m.epoch:
		return nil, &IllegalGenerationError{g.name.group, generation, m.epoch}
	}
	m.alive(now)
	return m, nil
}

// syncMixed gives a classic member of a managed group the partitions from its join.
func (g *group) syncMixed(now time.Time, r *SyncRequest) (SyncResult, error) {
	m, err := g.classicMember(now, r.MemberID, r.InstanceID, r.Generation)
	if err != nil {
		return SyncResult{}, err
	}
	return SyncResult{consumerType, m.protocols[0].Name, g.classicAssignment(m)}, nil
}

// heartbeatMixed tells a classic member of a managed group to join again if it can take a step.
func (g *group) heartbeatMixed(now time.Time, memberID, instanceID string, generation int32) error {
	m, err := g.classicMember(now, memberID, instanceID, generation)
	if err != nil {
		return err
	}
	if err := g.retarget(now); err != nil {
		return g.abandon(err)
	}
	if err := g.flush(); err != nil {
		return err
	}
	// A lagging member would lose its partitions with an illegal generation error in a classic group.
	if !slices.ContainsFunc(g.members, func(o *member) bool { return !o.speaksClassic() || o.epoch != g.generation }) {
		return g.downgrade(now)
	}
	if m.epoch == g.generation && !slices.ContainsFunc(m.target, func(p TopicPartition) bool { return g.isAvailable(m, p) }) {
		return nil
	}
	if m.revokeBy.IsZero() {
		m.revokeBy = now.Add(m.rebalance)
	}
	return &RebalanceInProgressError{g.name.group}
}

// downgrade makes the group a classic one, and starts a rebalance so that it gets a leader.
func (g *group) downgrade(now time.Time) error {
	g.said = 0
	for _, m := range g.members {
		m.assignment, m.synced = g.classicAssignment(m), true
		m.holding = nil
		g.said += m.size()
	}
	g.kind, g.managed = Classic, nil
	g.leader, g.protocol = g.members[0].id, g.choose()
	if err := g.save(); err != nil {
		return g.abandon(err)
	}
	g.rebalance(now, "all of its members use the classic protocol")
	return &RebalanceInProgressError{g.name.group}
}

// leaveManaged removes a member of either protocol by its id, or by its instance id alone.
func (g *group) leaveManaged(now time.Time, l Leaver) error {
	if m := g.byInstance[l.InstanceID]; m != nil && l.MemberID == "" {
		l.MemberID = m.id
	}
	m, err := g.check(l.MemberID, l.InstanceID)
	if err == nil {
		g.expel(now, m, "left"+because(l.Reason))
	}
	return err
}
