package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/polylog-broker/polylog/logstore"
)

const (
	// beatEvery is how often a node says that it lives.
	beatEvery = 250 * time.Millisecond
	// quietAfter is after how much silence a node does not count for a majority.
	quietAfter = 8 * beatEvery
	// stuckAfter is after how long without progress writes are refused although a majority is heard.
	// It outlasts one election (docs/cluster.md, "Failover").
	stuckAfter = 12 * time.Second
	// leapAfter is how late the membership's clock may be before this process takes it that it was stopped, and has not heard others for that reason.
	leapAfter = time.Second
)

// beat is what a node says of itself all the time.
type beat struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	// Last is the last sequence of the stream that has come, Need the first one that this node may ask for again.
	Last uint64 `json:"last"`
	Need uint64 `json:"need"`
	// Pending counts the sequences that have come and are not applied yet.
	Pending uint64 `json:"pending,omitempty"`
	// BodiesUntil is the sequence past which the order must be trimmed for the node to free its
	// bodies, or 0. A node of an older release does not report it.
	BodiesUntil uint64 `json:"bodies_until,omitempty"`
	// DiskWait is how long the node has been waiting for its disk.
	DiskWait time.Duration `json:"disk_wait,omitempty"`
	// Leaves says that the node gives up its epoch, because its disk hangs.
	Leaves bool `json:"leaves,omitempty"`
	// Paused says that the node's replica applies nothing, because it still fetches older entries.
	Paused bool `json:"paused,omitempty"`

	// These fields serve while a link is cut (links.go).
	Misses   []string    `json:"misses,omitempty"`   // the members that the node does not hear directly
	Stranded bool        `json:"stranded,omitempty"` // the node lacks a link, and cannot write
	Via      string      `json:"via,omitempty"`      // the node that has relayed this beat
	Fenced   []leaderRef `json:"fenced,omitempty"`   // the epochs of stranded nodes that are over

	Disk    logstore.Room `json:"disk,omitzero"`
	Damaged bool          `json:"damaged,omitempty"` // the node has failed to heal its log
	forgoes bool          // see roomRequest
}

// clusterView is what this node knows of the others: the members as the order has them, and when each was last heard.
type clusterView struct {
	self string

	mu       sync.Mutex
	own      uint64 // epoch; 0: not joined
	members  []Member
	leader   leaderRef
	beats    map[string]beat
	heard    map[string]time.Time // its process
	lived    map[string]time.Time // it as a member, or as one that is about to be
	advanced map[string]time.Time // when it last had applied more, or all that this node had
	since    time.Time            // silence counts from here on
	resigned time.Time            // when a node last said that it leaves, because its disk hangs

	lastBeats map[leaderRef]time.Time // when the last beat of a node's recent epochs arrived
	direct    map[string]time.Time    // when a node was last heard without a relay
	cuts      map[link]time.Time      // since when a link between running nodes has been cut
}

// leaderRef is who leads, as the order has it.
type leaderRef struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
}

func (v *clusterView) init(self string) {
	v.self, v.beats, v.heard, v.lived, v.since = self, map[string]beat{}, map[string]time.Time{}, map[string]time.Time{}, time.Now()
	v.advanced, v.lastBeats = map[string]time.Time{}, map[leaderRef]time.Time{}
	v.direct = map[string]time.Time{}
}

// begin sets this node's epoch, or 0. It is called when the node has begun to listen to the others,
// because silence counts from here on: a node that was opening its log has heard nobody, however
// long that took.
func (v *clusterView) begin(epoch uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.own, v.since = epoch, time.Now()
}

func (v *clusterView) epoch() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.own
}

// refresh reads what the log says.
func (v *clusterView) refresh(s *logstore.Store) error {
	ms, err := readMembers(s)
	if err != nil {
		return err
	}
	var l leaderRef
	if raw, ok := s.Get(leaderKey); ok {
		if err := json.Unmarshal(raw, &l); err != nil {
			return fmt.Errorf("decoding the leader's key: %w", err)
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range ms { // a new epoch is as good as a beat
		if !slices.ContainsFunc(v.members, func(was Member) bool { return was.Name == m.Name && was.Epoch == m.Epoch }) {
			v.lived[m.Name] = time.Now()
		}
	}
	v.members, v.leader = ms, l
	return nil
}

// silence returns for how long a node's process was not heard.
func (v *clusterView) silence(name string, now time.Time) time.Duration {
	return v.lasting(v.heard, name, now)
}

// absence returns for how long a node was not heard as a member. A process that only catches up is none: what the one before it held need not wait for it.
func (v *clusterView) absence(name string, now time.Time) time.Duration {
	return v.lasting(v.lived, name, now)
}

func (v *clusterView) lasting(last map[string]time.Time, name string, now time.Time) time.Duration {
	if name == v.self {
		return 0
	}
	t := last[name]
	if t.Before(v.since) {
		t = v.since
	}
	return now.Sub(t)
}

// Members returns all members, by name.
func (n *Node) Members() []Member {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return slices.Clone(n.view.members)
}

// Live returns the members whose epoch goes on, by their numbers.
func (n *Node) Live() []Member {
	ms := slices.DeleteFunc(n.Members(), func(m Member) bool { return !m.Live })
	slices.SortFunc(ms, func(a, b Member) int { return int(a.ID - b.ID) })
	return ms
}

// Epoch returns the epoch of this node.
func (n *Node) Epoch() uint64 { return n.view.epoch() }

// LastHeard returns when the last beat of a node's epoch arrived, or the zero time if this process
// has heard none.
func (n *Node) LastHeard(node string, epoch uint64) time.Time {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.lastBeats[leaderRef{node, epoch}]
}

// Leads reports whether this node has the duties that one node has for all. Another one may already have them, so what is done because of it has conditions.
func (n *Node) Leads() bool {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.own != 0 && n.view.leader == leaderRef{n.view.self, n.view.own}
}

// Leader returns the name of the member that leads, or "".
func (n *Node) Leader() string {
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	return n.view.leader.Node
}

// listen begins to hear the other nodes and to trim the order. A node does so before it joins,
// because the order may be too full for its join.
func (n *Node) listen() error {
	if err := n.view.refresh(n.store); err != nil {
		return err
	}
	n.p.listener.Store(n)
	n.view.begin(0)
	n.tasks.Go(n.rescueFollowers)
	n.tasks.Go(func() {
		n.keepTrimmed()
		n.p.listener.CompareAndSwap(n, nil)
	})
	return nil
}

// startMembership takes part in the membership with this epoch.
func (n *Node) startMembership(epoch uint64) error {
	if err := n.view.refresh(n.store); err != nil {
		return err
	}
	stopGiving, err := n.giveCopies()
	if err != nil {
		return err
	}
	n.view.begin(epoch)
	n.tasks.Go(n.follow)
	n.tasks.Go(n.resendAfterElections)
	n.tasks.Go(n.tryOrderWhileCut)
	n.tasks.Go(n.steerElections)
	n.tasks.Go(n.sendMarks)
	n.tasks.Go(func() {
		n.tick()
		stopGiving()
	})
	n.tasks.Go(n.watchDisk)
	n.tasks.Go(n.watchForHungDisk)
	n.tasks.Go(n.watchDamage)
	n.updateAdmission()
	n.tasks.Go(n.watchRoom)
	return nil
}

// follow keeps the view as the log says.
func (n *Node) follow() {
	w := n.store.Watch("cluster/")
	defer w.Stop()
	for {
		e, err := w.Next(n.ctx)
		if n.ctx.Err() != nil || err != nil && err != logstore.ErrWatchLagged {
			return
		}
		if err == logstore.ErrWatchLagged {
			w.Stop()
			w = n.store.Watch("cluster/")
		}
		if strings.HasPrefix(e.Key, writerPrefix) || strings.HasPrefix(e.Key, namedPrefix) {
			continue
		}
		if err := n.view.refresh(n.store); err != nil {
			n.o.log.Errorf("the members cannot be read: %v", err)
		}
		n.nudge()
	}
}

func (n *Node) hear(b *beat) {
	if n.noteBeat(b, time.Now()) {
		b.Via = n.o.Node
		n.publishBeat(b)
	}
}

// noteBeat takes in a beat, and reports whether it should be relayed.
func (n *Node) noteBeat(b *beat, now time.Time) (relay bool) {
	// A stranded node is not to blame while this one cannot write either, as during an election.
	isWorking := !b.Stranded || n.order.out.stuckFor(now) >= quietAfter/2
	v := &n.view
	v.mu.Lock()
	defer v.mu.Unlock()
	if b.Via == "" {
		v.direct[b.Node] = now
	} else if v.directSilence(b.Node, now) < missAfter {
		return false // it may be older than the last direct one
	}
	if b.Last != v.beats[b.Node].Last || b.Last >= n.order.last.Load() {
		v.advanced[b.Node] = now
	}
	if b.Leaves && !v.beats[b.Node].Leaves {
		v.resigned = now
	}
	v.beats[b.Node] = *b
	v.heard[b.Node] = now
	if b.Epoch != 0 {
		if isWorking {
			v.lived[b.Node] = now
		}
		v.lastBeats[leaderRef{b.Node, b.Epoch}] = now
		delete(v.lastBeats, leaderRef{b.Node, b.Epoch - 2})
	}
	n.order.know(b.Last)
	if slices.Contains(b.Fenced, leaderRef{v.self, v.own}) {
		n.order.tell(eventGone)
	}
	return v.shouldRelay(b, now)
}

// say tells the others that this node lives.
func (n *Node) say() {
	b := n.ownBeat(time.Now())
	b.DiskWait, b.Leaves = n.p.b.disk.Waited(), n.p.b.hung.Load()
	n.publishBeat(&b)
}

func (n *Node) ownBeat(now time.Time) beat {
	b := beat{Node: n.o.Node, Epoch: n.order.wanted(), Last: n.order.last.Load(), Need: n.need(), Pending: n.unapplied.Load(),
		Disk: n.store.Room(), Damaged: n.store.Damage() != nil, Stranded: n.isStranded(now), Paused: n.paused.Load()}
	if n.bodies != nil {
		b.BodiesUntil = n.bodies.store.until.Load()
	}
	n.view.mu.Lock()
	defer n.view.mu.Unlock()
	b.Misses, b.Fenced = n.view.missed(now), n.view.fenced(now)
	return b
}

func (n *Node) publishBeat(b *beat) {
	data, err := json.Marshal(b)
	if err != nil {
		panic("a beat has no JSON form: " + err.Error())
	}
	n.p.b.nc.Publish(n.o.subject("beat"), data) // if it is not sent, the node is not heard, which is the truth
}

// need is the first sequence of the stream that this node may ask for again: what it has not on its disk, or gives to another one, or needs for what is not whole.
func (n *Node) need() uint64 {
	end := n.store.DurableSeq()
	if held := n.p.copies.held(); held != 0 {
		end = min(end, held)
	}
	return n.order.neededFrom(end)
}

// speak is the goroutine that has this node heard, from the time on at which its log follows.
func (n *Node) speak() {
	t := time.NewTicker(beatEvery)
	defer t.Stop()
	for {
		n.say()
		select {
		case <-n.over: // closing may wait for the disk, and the others must not
			return
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// tick is the goroutine of the membership's clock.
func (n *Node) tick() {
	t := time.NewTicker(beatEvery)
	defer t.Stop()
	last := time.Now()
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		}
		now := time.Now()
		if now.Sub(last) > leapAfter {
			n.view.mu.Lock()
			n.view.since = now
			n.view.mu.Unlock()
		}
		last = now
		n.view.noteCuts(now)
		n.judge(now)
		received := n.order.last.Load()
		n.unapplied.Store(received - min(received, n.order.applied(n.store)))
		if n.store.Available() == nil {
			n.lead(now)
		}
	}
}

// judge decides whether proposals are taken.
func (n *Node) judge(now time.Time) {
	var why *logstore.UnavailableError
	n.view.mu.Lock()
	total, near := 0, 0
	for _, m := range n.view.members { // those too that have left: their copies of the order count in its majority
		total++
		if n.view.silence(m.Name, now) < quietAfter {
			near++
		}
	}
	n.view.mu.Unlock()
	stuck := n.order.out.stuckFor(now)
	switch {
	case len(n.o.External) > 0 && !n.p.b.nc.IsConnected():
		why = &logstore.UnavailableError{Err: fmt.Errorf("the connection to NATS is lost")}
	case len(n.o.External) == 0 && 2*near <= total:
		why = &logstore.UnavailableError{Err: fmt.Errorf("no majority: %d of %d nodes are heard", near, total)}
	case stuck > stuckAfter+n.o.disks.times(syncsPerWrite) && !n.awaitsSuccessor(now):
		why = &logstore.UnavailableError{Err: fmt.Errorf("no write has been replicated for %v, although %d of %d nodes are heard; "+
			"the replicated log is slow or full, or has no leader that this node reaches", stuck.Round(time.Second), near, total)}
	}
	was := n.order.unavailable.Swap(why)
	if why != nil {
		n.store.Interrupt(why)
	}
	if (was == nil) != (why == nil) {
		if why != nil {
			n.o.log.Errorf("writes are refused: %v", why)
		} else {
			n.o.Logf("writes are accepted again")
		}
		n.nudge()
	}
}

// lead sees to it that somebody leads, and does the leader's part of the membership.
func (n *Node) lead(now time.Time) {
	n.view.mu.Lock()
	l, own := n.view.leader, n.view.own
	alive := false
	var rank time.Duration
	for _, m := range n.view.members {
		if m.Name == l.Node && m.Epoch == l.Epoch && m.Live && n.view.absence(m.Name, now) < n.patience(m) {
			alive = true
		}
		if m.Live && m.Name < n.o.Node && n.view.silence(m.Name, now) < quietAfter {
			rank++ // those before this one by name try first
		}
	}
	wait := now.Sub(n.view.since) < rank*2*beatEvery
	mine := l == leaderRef{n.o.Node, own}
	var absent []Member
	reasons := map[string]string{}
	for _, m := range n.view.members {
		if mine && m.Live && n.view.absence(m.Name, now) >= n.patience(m) {
			absent = append(absent, m)
			reasons[m.Name] = n.whyGone(m, now)
		}
	}
	n.view.mu.Unlock()
	if !alive && !wait {
		n.takeLead(own)
	}
	for _, m := range absent {
		n.o.log.Warnf("node '%s' %s; it is declared gone", m.Name, reasons[m.Name])
		n.order.out.control(kindGone, m.Name, m.Epoch) // it is done again in the next round
		n.view.mu.Lock()
		n.view.lived[m.Name] = now // gives the entry time to come
		n.view.mu.Unlock()
	}
}

// whyGone completes "node 'n1' ...". The view's lock is held.
func (n *Node) whyGone(m Member, now time.Time) string {
	switch b := n.view.beats[m.Name]; {
	case b.Leaves:
		return "has left, because its disk hangs"
	case b.Stranded && n.view.silence(m.Name, now) < quietAfter:
		return fmt.Sprintf("lacks a link, and could not write for %v", n.o.GoneAfter)
	}
	return fmt.Sprintf("was not heard for %v", n.o.GoneAfter)
}

// takeLead makes this node the leader, if nobody else has become it meanwhile.
func (n *Node) takeLead(epoch uint64) {
	v, err := json.Marshal(leaderRef{n.o.Node, epoch})
	if err != nil {
		panic("the leader has no JSON form: " + err.Error())
	}
	raw, _ := n.store.Get(leaderKey)
	is := logstore.KeyUnchanged(leaderKey, raw)
	ctx, cancel := context.WithTimeout(n.ctx, quietAfter)
	defer cancel()
	if _, err := n.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{is}, Do: []logstore.Op{logstore.Put(leaderKey, v)}}); err == nil {
		n.o.Logf("this node leads the cluster now")
	}
}
