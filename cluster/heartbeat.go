package cluster

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/provisional"
	"github.com/polylog-broker/polylog/internal/tick"
	"github.com/polylog-broker/polylog/logstore"
)

// beat is the status that each node broadcasts periodically.
type beat struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	// Last is the last stream sequence received. Need is the lowest sequence that the node may have
	// to read again.
	Last uint64 `json:"last"`
	Need uint64 `json:"need"`
	// Pending counts the entries that are received but not applied yet.
	Pending uint64 `json:"pending,omitempty"`
	// ReadDelay is how long received entries take to become readable. A node of an older release
	// does not report it.
	ReadDelay time.Duration `json:"read_delay,omitempty"`
	// BodiesUntil is the sequence past which the replicated log must be trimmed for the node to
	// free its bodies, or 0. A node of an older release does not report it.
	BodiesUntil uint64 `json:"bodies_until,omitempty"`
	// DiskWait is how long the node has been waiting for its disk.
	DiskWait time.Duration `json:"disk_wait,omitempty"`
	// SyncTime is how long the node's latest probe of its disk took, and Bypasses says that the node
	// reads another replica because its disk is slower. A node of an older release reports neither.
	SyncTime time.Duration `json:"sync_time,omitempty"`
	Bypasses bool          `json:"bypasses,omitempty"`
	// Leaves means that the node is leaving the cluster because its disk hangs.
	Leaves bool `json:"leaves,omitempty"`
	// Paused means that the node's replica applies nothing, because it still fetches older entries.
	Paused bool `json:"paused,omitempty"`
	// Provisional reports the messages that were dispatched to the node, but that it has not delivered
	// yet. Release 0.7.0 does not report them.
	Provisional provisional.Report `json:"offers,omitzero"`

	// These fields handle partial network partitions (links.go). Misses lists the members that the
	// node does not hear directly.
	Misses   []string    `json:"misses,omitempty"`
	Stranded bool        `json:"stranded,omitempty"` // a broken link prevents the node from writing
	Via      string      `json:"via,omitempty"`      // the node that has relayed this beat
	Fenced   []nodeEpoch `json:"fenced,omitempty"`   // stranded nodes whose epochs have expired

	Disk    logstore.FreeSpace `json:"disk,omitzero"`
	Damaged bool               `json:"damaged,omitempty"` // the node has failed to heal its log
	forgoes bool               // see freeSpaceRequest
}

func (n *Node) receiveHeartbeat(b *beat) {
	if n.noteBeat(b, time.Now()) {
		b.Via = n.o.Node
		n.publishBeat(b)
	}
}

// noteBeat records a heartbeat, and reports whether it should be relayed.
func (n *Node) noteBeat(b *beat, now time.Time) (relay bool) {
	// Do not count a peer's failure to write against it while this node cannot write either, as
	// during an election.
	isWorking := !b.Stranded || n.replicated.out.stuckFor(now) >= quietAfter/2
	v := &n.view
	v.mu.Lock()
	defer v.mu.Unlock()
	c := v.contact(b.Node)
	if b.Via == "" {
		c.direct = now
	} else if v.hearsDirectly(b.Node, now) {
		return false // a relayed heartbeat may be older than the last direct one
	}
	if b.Last != c.beat.Last || b.Last >= n.replicated.last.Load() {
		c.advanced = now
	}
	if b.Leaves && !c.beat.Leaves {
		v.resigned = now
	}
	if !slices.Equal(b.Misses, c.beat.Misses) {
		v.announce()
	}
	c.beat, c.heard = *b, now
	if b.Epoch != 0 {
		if !b.Provisional.IsZero() {
			c.report, c.reportEpoch = b.Provisional, b.Epoch
		}
		if isWorking {
			c.lived = now
		}
		v.lastBeats[nodeEpoch{b.Node, b.Epoch}] = now
		delete(v.lastBeats, nodeEpoch{b.Node, b.Epoch - 2})
	}
	n.replicated.noteSequence(b.Last)
	c.lagMeter.note(b.Last, n.replicated.known.Load(), now)
	if slices.Contains(b.Fenced, nodeEpoch{v.self, v.own}) {
		n.replicated.tell(eventGone)
	}
	return v.shouldRelay(b, now)
}

func (n *Node) sendHeartbeat() {
	b := n.ownBeat(time.Now())
	b.DiskWait, b.Leaves = n.p.b.disk.Waited(), n.p.b.hung.Load()
	b.SyncTime, b.Bypasses = time.Duration(n.p.b.syncTime.Load()), n.replicated.bypass.isOn()
	if b.Bypasses {
		n.replicated.bypass.keepDuringOutage(n.situation(time.Now()), b.SyncTime)
	}
	n.publishBeat(&b)
}

func (n *Node) ownBeat(now time.Time) beat {
	s := n.situation(now)
	b := beat{Node: n.o.Node, Epoch: n.replicated.wanted(), Last: n.replicated.last.Load(), Need: n.need(), Pending: n.unapplied.Load(),
		Disk: n.store.FreeSpace(), Damaged: n.store.Damage() != nil, Paused: n.p.replica.Load().isFetching(), ReadDelay: n.readDelay.at(now),
		Stranded: s.isStranded(n.replicated.out.stuckFor(now)), Misses: s.missed(), Fenced: s.fenced()}
	b.Provisional = n.view.gate.Report(now, s.self.Epoch != 0 && s.mayBeMissed())
	if n.bodies != nil {
		b.BodiesUntil = n.bodies.store.until.Load()
	}
	return b
}

func (n *Node) publishBeat(b *beat) {
	data, err := json.Marshal(b)
	if err != nil {
		panic("cannot encode a heartbeat as JSON: " + err.Error())
	}
	n.p.b.nc.Publish(n.o.subject("beat"), data) // a node that cannot send its heartbeat should count as silent
}

// need returns the lowest sequence of the stream that this node may read again. That includes
// entries that its log has not synced, the first pieces of incomplete proposals, and the entries
// after any snapshot that another node is copying.
func (n *Node) need() uint64 {
	end := n.store.DurableSeq()
	if held := n.p.copies.held(); held != 0 {
		end = min(end, held)
	}
	return n.replicated.neededFrom(end)
}

// heartbeatLoop sends the heartbeats. It starts once the log is open, before the node joins.
func (n *Node) heartbeatLoop() {
	t := tick.New(beatEvery)
	for {
		news := n.view.nextNews()
		n.sendHeartbeat()
		select {
		case <-n.over: // stop now, so that peers do not wait for a Close that is blocked on the disk
			return
		case <-n.ctx.Done():
			return
		case <-t.C:
			t.Next()
		case <-news:
		}
	}
}
