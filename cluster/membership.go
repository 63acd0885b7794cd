package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/keywatch"
)

const (
	beatEvery = 250 * time.Millisecond
	// quietAfter is how long a node may be silent before it stops counting toward quorum.
	quietAfter = 8 * beatEvery
	// stuckAfter is how long writes may be stuck, despite a reachable majority, before new writes
	// are rejected. It outlasts one election (docs/operate/cluster.md, "Failover").
	stuckAfter = 12 * time.Second
	// pauseThreshold is the tick delay above which this process assumes that it was paused. Missed
	// heartbeats are then not blamed on the other nodes.
	pauseThreshold = time.Second
)

// Members returns all members, sorted by name.
func (n *Node) Members() []Member {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return slices.Clone(n.view.members)
}

// Live returns the members that have neither left nor expired, sorted by ID.
func (n *Node) Live() []Member {
	ms := slices.DeleteFunc(n.Members(), func(m Member) bool { return !m.Live })
	slices.SortFunc(ms, func(a, b Member) int { return int(a.ID - b.ID) })
	return ms
}

func (n *Node) Epoch() uint64 { return n.view.epoch() }

// LastHeard returns when the last heartbeat of a node's epoch arrived, or the zero time if this
// process has received none.
func (n *Node) LastHeard(node string, epoch uint64) time.Time {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.lastBeats[nodeEpoch{node, epoch}]
}

// Leads reports whether this node is the leader, which runs cluster-wide maintenance. The result
// may be stale, so a leader's writes must be conditional.
func (n *Node) Leads() bool {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.own != 0 && n.view.leader == nodeEpoch{n.view.self, n.view.own}
}

// Leader returns the name of the leader, or "" if there is none.
func (n *Node) Leader() string {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.leader.Node
}

// listen starts receiving heartbeats and trimming the replicated log. A node calls it before
// joining, because the replicated log may be too full for its join.
func (n *Node) listen() error {
	if err := n.view.refresh(n.store); err != nil {
		return err
	}
	n.p.listener.Store(n)
	n.view.begin(0)
	n.tasks.Go(n.rescueFollowers)
	n.tasks.Go(n.watchHangUps)
	n.tasks.Go(n.keepErased)
	n.tasks.Go(func() {
		n.keepTrimmed()
		n.p.listener.CompareAndSwap(n, nil)
	})
	return nil
}

func (n *Node) startMembership(epoch uint64) error {
	if err := n.view.refresh(n.store); err != nil {
		return err
	}
	stopServing, err := n.serveCopies()
	if err != nil {
		return err
	}
	n.view.begin(epoch)
	n.tasks.Go(n.follow)
	n.tasks.Go(n.resendAfterElections)
	n.tasks.Go(n.tryWritingWhileCut)
	n.tasks.Go(n.steerElections)
	n.tasks.Go(n.addVoters)
	n.tasks.Go(n.sendProbes)
	n.tasks.Go(n.shareRounds)
	n.tasks.Go(n.measureReadDelay)
	n.tasks.Go(func() {
		n.tick()
		stopServing()
	})
	n.tasks.Go(n.watchDisk)
	n.tasks.Go(n.watchForHungDisk)
	n.tasks.Go(n.watchDamage)
	n.updateAdmission()
	n.tasks.Go(n.watchFreeSpace)
	return nil
}

// follow updates the membership view when its keys change.
func (n *Node) follow() {
	refresh := func() {
		if n.ctx.Err() != nil {
			return
		}
		if err := n.view.refresh(n.store); err != nil {
			n.o.log.Errorf("cannot read the list of cluster members: %v", err)
		}
		n.notifyChanged()
	}
	keywatch.Follow(n.ctx, n.store, "cluster/", refresh, func(e logstore.Event) {
		if !strings.HasPrefix(e.Key, roster.WriterPrefix) && !strings.HasPrefix(e.Key, roster.NamedPrefix) {
			refresh()
		}
	})
}

// tick is the membership loop. It periodically updates write availability and runs the leader's
// duties.
func (n *Node) tick() {
	t := tick.New(beatEvery)
	last, news := time.Now(), n.view.nextNews()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
			t.Next()
		case <-news:
			news = n.view.nextNews()
		}
		now := time.Now()
		if now.Sub(last) > pauseThreshold {
			n.view.mu.Lock()
			n.view.since = now
			n.view.mu.Unlock()
		}
		n.view.noteCuts(now)
		isCutOff := n.updateAvailability(now)
		// Do not count this node's own outage toward other nodes' expiry. Links recover one by one,
		// and the last node to reconnect may be healthy.
		if isCutOff {
			n.view.postponeExpiry(now.Sub(last), now)
		}
		last = now
		received := n.replicated.last.Load()
		n.unapplied.Store(received - min(received, n.replicated.applied(n.store)))
		if n.store.Available() == nil {
			n.lead(now)
		}
	}
}

func (n *Node) writing(now time.Time) writing {
	return writing{
		stuck: n.replicated.out.stuckFor(now), slow: n.o.disks.times(syncsPerWrite),
		isDisconnected: len(n.o.External) > 0 && n.p.b.isDisconnected(), isRefused: n.replicated.Available() != nil,
	}
}

// updateAvailability updates whether this node accepts writes, and reports whether it is
// partitioned.
func (n *Node) updateAvailability(now time.Time) (isCutOff bool) {
	s, w := n.situation(now), n.writing(now)
	var why *logstore.UnavailableError
	if err := s.refusal(w); err != nil {
		why = &logstore.UnavailableError{Err: err}
	}
	was := n.replicated.unavailable.Swap(why)
	if why != nil {
		n.store.Interrupt(why)
	}
	if (was == nil) != (why == nil) {
		if why != nil {
			n.o.log.Errorf("writes are refused: %v", why)
		} else {
			n.o.log.Infof("writes are accepted again")
		}
		n.notifyChanged()
	}
	return s.isCutOff(w)
}

// lead claims leadership if there is no leader. On the leader, it expires failed members.
func (n *Node) lead(now time.Time) {
	s := n.situation(now)
	if s.shouldTakeLead() && n.takeLead(s.self.Epoch) {
		s.leader = s.self
	}
	for _, p := range s.expired() {
		n.o.log.Warnf("node '%s' %s; it is declared gone", p.Name, s.whyGone(p))
		// This fails only if this node's epoch has ended.
		n.replicated.out.control(roster.KindGone, p.Name, p.Epoch)
		n.view.note(p.Name, func(c *contact) { c.declared = p.Epoch })
	}
}

// takeLead makes this node the leader, unless another node claims leadership first.
func (n *Node) takeLead(epoch uint64) (leads bool) {
	v, err := json.Marshal(nodeEpoch{n.o.Node, epoch})
	if err != nil {
		panic("cannot encode the leader as JSON: " + err.Error())
	}
	raw, _ := n.store.Get(leaderKey)
	is := logstore.KeyUnchanged(leaderKey, raw)
	ctx, cancel := context.WithTimeout(n.ctx, quietAfter)
	defer cancel()
	_, err = n.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{is}, Do: []logstore.Op{logstore.Put(leaderKey, v)}})
	if err == nil {
		n.o.log.Infof("this node leads the cluster now")
	}
	return err == nil
}
