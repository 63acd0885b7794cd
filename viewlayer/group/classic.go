package group

import (
	"fmt"
	"slices"
	"time"
)

// State is a group's lifecycle state.
type State uint8

const (
	Empty               State = iota // has no members, but may have committed offsets
	PreparingRebalance               // waits for the members to join
	CompletingRebalance              // a generation has begun, and waits for the leader's assignment
	Stable                           // every member can have its assignment
	Dead                             // does not exist
	Assigning                        // a managed group's members have changed, and have no new targets yet
	Reconciling                      // members of a managed group have not reached their targets
)

func (s State) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Assigning", "Reconciling"}[s]
}

// Protocol is an assignment protocol that a member supports, with the member's metadata for the
// leader.
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinRequest asks to become or stay a member.
type JoinRequest struct {
	Namespace, Group string
	MemberID         string // empty: a new member
	InstanceID       string // of a static member, else empty
	ClientID, Host   string
	Session          time.Duration // the member is considered dead after this time without a heartbeat
	Rebalance        time.Duration // how long the group waits for the member in a rebalance
	ProtocolType     string
	Protocols        []Protocol // in order of preference
	RequireID        bool       // the client supports KIP-394: a new member first gets an ID, and then joins with it
	KnowsSkip        bool       // the client supports KIP-814: a returning static leader can be told to skip the assignment
	Reason           string     // for the log
	// Unreadable are the Kafka names of the subscribed topics that the member may not read. Queues do
	// not keep messages for it there.
	Unreadable []string
}

// JoinResult is the response to a JoinRequest.
type JoinResult struct {
	MemberID               string
	Generation             int32
	ProtocolType, Protocol string
	Leader                 string
	Members                []JoinedMember // for the leader only
	SkipAssignment         bool
}

// JoinedMember is a member as the leader sees it.
type JoinedMember struct {
	ID, InstanceID string
	Metadata       []byte // the member's metadata for the chosen protocol
}

// SyncRequest asks for the member's assignment, and includes all assignments if the member is the
// leader.
type SyncRequest struct {
	Namespace, Group       string
	MemberID, InstanceID   string
	Generation             int32
	ProtocolType, Protocol string // as the member knows them; empty if not sent
	Assignments            []Assignment
}

// Assignment is a member's assignment, encoded by the group's protocol.
type Assignment struct {
	MemberID   string
	Assignment []byte
}

// SyncResult holds a member's assignment.
type SyncResult struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

// member is a member of a group. It belongs to a generation once its join was answered with that
// generation.
type member struct {
	id, instance, clientID, host string
	session, rebalance           time.Duration
	protocols                    []Protocol
	assignment                   []byte
	unreadable                   []string // sorted; see JoinRequest

	deadline time.Time // when it is considered dead, unless it is waiting for a response
	fresh    bool      // it has not been in a generation yet, and waits for at most newMemberPatience
	synced   bool      // it has requested its assignment in this generation
	join     func(JoinResult, error)
	sync     func(SyncResult, error)

	*holding // nil in a classic group
}

// newMemberPatience is how long a new member's join may wait for the others. Clients give up
// silently after about 5 minutes.
const newMemberPatience = 5 * time.Minute

// rules are the settings that all groups share.
type rules struct {
	initialDelay           time.Duration
	sessionMin, sessionMax time.Duration
	membersMax             int
}

// classic is the state machine of a group whose members assign the work among themselves (KIP-62;
// static members: KIP-345; member ids: KIP-394; protocol checks of SyncGroup: KIP-559).
//
// It has no clock, lock or goroutine. Each call passes the time, and the owner calls tick at the
// time that next returns. Responses are collected in out, and the caller runs them after releasing
// the lock. Every response callback is called exactly once.
//
// Invariants: leader is a member's id, or empty when there are no members; the generation ascends
// by one with each rebalance; in Stable every member has its assignment; in Empty there are no
// members, though there may be pending ids.
type classic struct {
	name string
	surroundings

	state                  State
	since                  time.Time // when the group became Empty
	generation             int32
	protocolType, protocol string
	leader                 string
	members                []*member // in join order
	byID                   map[string]*member
	byInstance             map[string]*member
	pending                map[string]time.Time // member IDs that were issued but not used to join yet, with their expiry times

	deadline  time.Time     // members are removed unless they join (in PreparingRebalance) or sync by then; zero if none
	initial   bool          // a new group waits for members until the deadline, even if all known ones have joined
	extension time.Duration // how much longer the deadline of an initial rebalance may be extended
	grown     bool          // a member has joined since the deadline was last extended

	said int // total size of the members' metadata
	out  []func()
}

// surroundings are the dependencies of a group's state machine.
type surroundings struct {
	rules *rules
	count *counters
	newID func() string
	// save stores the group, so that it survives a restart. If it fails, the change has not taken
	// effect.
	save func() error
	// note records why the members had to rejoin.
	note func(format string, args ...any)
}

func newClassic(name string, s surroundings) *classic {
	return &classic{name: name, surroundings: s,
		byID: map[string]*member{}, byInstance: map[string]*member{}, pending: map[string]time.Time{}}
}

// later schedules f to be called after the lock is released.
func (g *classic) later(f func()) { g.out = append(g.out, f) }

// answerJoin ends the member's waiting join, if there is one.
func (g *classic) answerJoin(m *member, r JoinResult, err error) {
	if f := m.join; f != nil {
		m.join = nil
		g.later(func() { f(r, err) })
	}
}

// answerSync ends the member's waiting sync, if there is one.
func (g *classic) answerSync(m *member, r SyncResult, err error) {
	if f := m.sync; f != nil {
		m.sync = nil
		g.later(func() { f(r, err) })
	}
}

func (g *classic) check(memberID, instanceID string) (*member, error) {
	if instanceID != "" {
		m := g.byInstance[instanceID]
		if m == nil {
			return nil, &UnknownMemberError{g.name, memberID, instanceID}
		}
		if m.id != memberID {
			return nil, &FencedInstanceError{g.name, instanceID}
		}
		return m, nil
	}
	m := g.byID[memberID]
	if m == nil {
		return nil, &UnknownMemberError{g.name, memberID, ""}
	}
	return m, nil
}

// checkGeneration is like check, but also checks the request's generation.
func (g *classic) checkGeneration(memberID, instanceID string, generation int32) (*member, error) {
	m, err := g.check(memberID, instanceID)
	if err == nil && generation != g.generation {
		err = &IllegalGenerationError{g.name, generation, g.generation}
	}
	if err != nil {
		return nil, err
	}
	return m, nil
}

// alive extends the member's session timeout.
func (m *member) alive(now time.Time) { m.deadline = now.Add(m.session) }

// expires returns when the member is considered dead. It returns false while the member waits for a
// response.
func (m *member) expires() (time.Time, bool) {
	return m.deadline, m.fresh || m.join == nil && m.sync == nil
}

func (g *classic) enlist(m *member) {
	g.members = append(g.members, m)
	g.said += m.size()
	g.byID[m.id] = m
	if m.instance != "" {
		g.byInstance[m.instance] = m
	}
}

// remove removes the member without starting a rebalance.
func (g *classic) remove(m *member) {
	err := &UnknownMemberError{g.name, m.id, m.instance}
	g.answerJoin(m, JoinResult{}, err)
	g.answerSync(m, SyncResult{}, err)
	g.said -= m.size()
	delete(g.byID, m.id)
	if m.instance != "" {
		delete(g.byInstance, m.instance)
	}
	i := slices.Index(g.members, m)
	g.members = slices.Delete(g.members, i, i+1)
	if g.leader == m.id {
		g.leader = ""
		if len(g.members) > 0 {
			g.leader = g.members[0].id
		}
	}
}

func (g *classic) removeAndRebalance(now time.Time, m *member, why string) {
	g.remove(m)
	switch g.state {
	case Stable, CompletingRebalance:
		g.rebalance(now, "member "+m.id+" "+why)
	case PreparingRebalance:
		g.note("group '%s' removed member %s, which %s", g.name, m.id, why)
		g.completeIfAllJoined(now)
	}
}

func (g *classic) heartbeat(now time.Time, memberID, instanceID string, generation int32) error {
	m, err := g.checkGeneration(memberID, instanceID, generation)
	if err != nil {
		return err
	}
	m.alive(now)
	if g.state == PreparingRebalance {
		return &RebalanceInProgressError{g.name}
	}
	return nil
}

// leave removes a member by its id, or a static one by its instance id alone.
func (g *classic) leave(now time.Time, memberID, instanceID, reason string) error {
	if memberID == "" {
		m := g.byInstance[instanceID]
		if m == nil || instanceID == "" {
			return &UnknownMemberError{g.name, memberID, instanceID}
		}
		g.removeAndRebalance(now, m, "was told to leave"+because(reason))
		return nil
	}
	if _, ok := g.pending[memberID]; ok && instanceID == "" {
		delete(g.pending, memberID)
		g.completeIfAllJoined(now)
		return nil
	}
	m, err := g.check(memberID, instanceID)
	if err != nil {
		return err
	}
	g.removeAndRebalance(now, m, "left"+because(reason))
	return nil
}

// because formats a client's reason as part of a sentence. The text is untrusted, so it is quoted
// and truncated.
func because(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(" (%.200q)", reason)
}

// checkCommit returns an error unless the client may commit the group's offsets. Simple consumers
// and tools send generation -1 and no member ID.
func (g *classic) checkCommit(now time.Time, memberID, instanceID string, generation int32) error {
	if generation < 0 && g.state == Empty {
		return nil
	}
	if generation < 0 && memberID == "" && instanceID == "" {
		return &UnknownMemberError{g.name, "", ""} // the group has members, and only they may commit
	}
	m, err := g.checkGeneration(memberID, instanceID, generation)
	if err != nil {
		return err
	}
	m.alive(now)
	if g.state == CompletingRebalance {
		return &RebalanceInProgressError{g.name}
	}
	return nil
}

// dissolve fails all waiting requests with the error. The state machine is not used afterwards.
func (g *classic) dissolve(err error) {
	for _, m := range g.members {
		g.answerJoin(m, JoinResult{}, err)
		g.answerSync(m, SyncResult{}, err)
	}
}

func (g *classic) tick(now time.Time) {
	for id, until := range g.pending {
		if !now.Before(until) {
			delete(g.pending, id)
		}
	}
	for _, m := range slices.Clone(g.members) {
		if g.byID[m.id] != m {
			continue // it was removed together with another member
		}
		if at, ok := m.expires(); ok && !now.Before(at) {
			g.count.membersLost.Add(1)
			g.removeAndRebalance(now, m, fmt.Sprintf("sent no heartbeat for %v", m.session))
		}
	}
	if !g.deadline.IsZero() && !now.Before(g.deadline) {
		if g.state == PreparingRebalance {
			g.joinDeadline(now)
		} else {
			g.syncDeadline(now)
		}
	}
	g.completeIfAllJoined(now)
}

// next returns when tick must be called next, or the zero time if nothing is due.
func (g *classic) next() time.Time {
	next := g.deadline
	sooner := func(t time.Time) {
		if next.IsZero() || t.Before(next) {
			next = t
		}
	}
	for _, until := range g.pending {
		sooner(until)
	}
	for _, m := range g.members {
		if at, ok := m.expires(); ok {
			sooner(at)
		}
		if m.holding != nil && !m.revokeBy.IsZero() {
			sooner(m.revokeBy)
		}
	}
	return next
}

// idle reports whether nothing would be lost if the state machine were rebuilt from the store.
func (g *classic) idle() bool {
	return g.state == Empty && len(g.members) == 0 && len(g.pending) == 0
}
