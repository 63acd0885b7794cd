package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/logstore"
)

// clusterView collects the membership from the log and the heartbeats from each node. It only holds
// data. Decisions are made from a snapshot of it, called a situation.
type clusterView struct {
	self string
	gate provisional.Gate // has its own lock

	mu       sync.Mutex
	own      uint64 // this node's epoch; 0 before joining
	members  []Member
	leader   nodeEpoch
	contacts map[string]*contact // includes nodes that are not members
	since    time.Time           // earliest time from which silence is measured
	resigned time.Time           // when a node last announced that it is leaving because its disk hangs

	lastBeats map[nodeEpoch]time.Time // when the last heartbeat of each recent epoch arrived
	cuts      map[link]time.Time      // when each broken link was first noticed

	news chan struct{} // see announce
}

// contact holds a node's last heartbeat and the times of its latest activity.
type contact struct {
	beat     beat
	heard    time.Time // last message from the node's process
	direct   time.Time // last message that was not relayed
	lived    time.Time // last heartbeat as a working or joining member
	advanced time.Time // when the node last made progress or was caught up
	lagMeter lagMeter

	report      provisional.Report // latest report; kept while the node restarts
	reportEpoch uint64             // epoch of report, or 0

	ended    time.Time // when the node's process was seen to exit (ended.go)
	declared uint64    // the node's last epoch that this node has expired
}

// nodeEpoch identifies one epoch of a node. It is also the stored form of the cluster's leader.
type nodeEpoch struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
}

func (v *clusterView) init(self string) {
	v.self, v.since, v.news = self, time.Now(), make(chan struct{})
	v.contacts, v.lastBeats = map[string]*contact{}, map[nodeEpoch]time.Time{}
}

// contact returns a node's entry, creating it if necessary. The caller holds the lock.
func (v *clusterView) contact(name string) *contact {
	if v.contacts[name] == nil {
		v.contacts[name] = &contact{}
	}
	return v.contacts[name]
}

// note updates a node's entry under the lock.
func (v *clusterView) note(name string, change func(*contact)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change(v.contact(name))
}

// announce wakes the goroutines that must not wait for their next tick when a node is lost. The
// caller holds the lock.
func (v *clusterView) announce() {
	close(v.news)
	v.news = make(chan struct{})
}

// nextNews returns a channel that is closed by the next call of announce.
func (v *clusterView) nextNews() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.news
}

// begin sets this node's epoch, which may be 0, and resets the silence timers. It is called once
// the node is receiving heartbeats, so that opening the log is not blamed on other nodes.
func (v *clusterView) begin(epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.own, v.since = epoch, time.Now()
}

func (v *clusterView) postponeExpiry(d time.Duration, now time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, c := range v.contacts {
		c.lived = now.Add(-max(0, v.age(name, c.lived, now)-d))
		c.reportEpoch = 0 // this node is partitioned, and may miss later reports
	}
}

func (v *clusterView) epoch() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own
}

// refresh reloads the members and the leader from the log.
func (v *clusterView) refresh(s *logstore.Store) error {
	ms, err := readMembers(s)
	if err != nil {
		return err
	}
	var l nodeEpoch
	if raw, ok := s.Get(leaderKey); ok {
		if err := json.Unmarshal(raw, &l); err != nil {
			return fmt.Errorf("decoding the leader's key: %w", err)
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range ms { // a join counts as a heartbeat
		if !slices.ContainsFunc(v.members, func(was Member) bool { return was.Name == m.Name && was.Epoch == m.Epoch }) {
			v.contact(m.Name).lived = time.Now()
		}
	}
	v.members, v.leader = ms, l
	return nil
}

// age returns the time since sign or since v.since, whichever is later. It returns 0 for the local
// node. The caller holds the lock.
func (v *clusterView) age(name string, sign, now time.Time) time.Duration {
	if name == v.self {
		return 0
	}
	return min(now.Sub(sign), now.Sub(v.since))
}

// at returns a snapshot of the view, with durations measured up to now.
func (v *clusterView) at(now time.Time) situation {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := situation{
		now: now, self: nodeEpoch{v.self, v.own}, leader: v.leader, cuts: v.cutLinks(now),
		listened: now.Sub(v.since), sinceResigned: now.Sub(v.resigned),
		sinceOwnBeat: now.Sub(v.contact(v.self).heard),
	}
	for _, m := range v.members {
		c := v.contact(m.Name)
		s.peers = append(s.peers, peerState{
			Member: m, contact: *c,
			silence: v.age(m.Name, c.heard, now), directSilence: v.age(m.Name, c.direct, now),
			absence: v.age(m.Name, c.lived, now), stall: v.age(m.Name, c.advanced, now),
			lag: max(c.lagMeter.lag(now), c.beat.ReadDelay),
		})
	}
	return s
}
