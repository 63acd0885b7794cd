package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/logstore"
)

// Status is the cluster as one node sees it.
type Status struct {
	Cluster     string         `json:"cluster"`
	Node        string         `json:"node"` // the node that reports this status
	Epoch       uint64         `json:"epoch"`
	Leader      string         `json:"leader"`
	Unavailable string         `json:"unavailable,omitempty"` // why this node rejects writes
	Members     []MemberStatus `json:"members"`
	Order       OrderStatus    `json:"order"`
	Tolerates   Tolerance      `json:"tolerates"`
	Warnings    []string       `json:"warnings,omitempty"`
	// Mismatch is that of the Warnings which names a node with another TLS setting or secret.
	Mismatch string `json:"mismatch,omitempty"`
	// Revision is the cluster's revision: the lowest that any member supports or is pinned to.
	Revision int `json:"revision"`
}

// MemberStatus is a member and its health.
type MemberStatus struct {
	Member
	SilentMillis int64  `json:"silent_ms"`       // time since its last direct heartbeat
	Last         uint64 `json:"last"`            // last stream entry received
	Lag          uint64 `json:"lag"`             // entries that the member has not applied
	ClockMillis  int64  `json:"clock_offset_ms"` // how far the member's clock is ahead of the majority's
	LogFormat    int    `json:"log_format"`      // highest supported version
	// Disk is as of the member's last heartbeat. A member of an older release does not report it.
	Disk logstore.FreeSpace `json:"disk,omitzero"`
	// Phase is set for a live member that is not serving clients. It is "starting" while a restarted
	// process has not joined yet, and "stopping" during a clean shutdown.
	Phase string `json:"phase,omitempty"`

	paused bool // beat.Paused
}

// OrderStatus is the state of the replicated log's stream.
type OrderStatus struct {
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
	Bytes  uint64 `json:"bytes"`
	Limit  int64  `json:"bytes_max"`
	Copies int    `json:"copies"`           // configured replica count
	Leader string `json:"leader,omitempty"` // the stream's Raft leader
	// Holders lists the nodes that hold a replica. A server that belongs to no node is listed by
	// its own name.
	Holders []string `json:"holders,omitempty"`
	// Behind lists the servers whose replica is not up to date.
	Behind []string `json:"behind,omitempty"`
	// BodyBytes is the size of the bodies that this node keeps beside the stream.
	BodyBytes int64  `json:"body_bytes"`
	Error     string `json:"error,omitempty"` // why the stream could not be queried
}

// statusWait is how long Status waits for the stream. It is short, because the status matters most
// when the stream is not responding.
const statusWait = 3 * apiRetryInterval

// Status queries the stream and returns this node's view of the cluster.
func (n *Node) Status(ctx context.Context) Status {
	st, _ := n.health(ctx)
	st.Order.BodyBytes = n.bodyBytes()
	st.Mismatch = n.p.Mismatch()
	st.Warnings = slices.Concat(n.Warnings(), n.tieWarnings(), n.o.disks.warnings(n.Members()))
	return st
}

// health returns the membership, replication and fault tolerance parts of the status, and the
// stream's info, which is nil if the query failed. It also updates Replication's result.
func (n *Node) health(ctx context.Context) (Status, *jetstream.StreamInfo) {
	st := Status{Cluster: n.o.Name, Node: n.o.Node, Epoch: n.Epoch(), Leader: n.Leader(), Revision: n.replicated.LowestRevision()}
	wait := statusWait
	if err := n.store.Available(); err != nil {
		st.Unavailable, wait = err.Error(), apiRetryInterval
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	info, err := n.s.info(ctx)
	st.Members = n.memberStatuses()
	if err != nil {
		st.Order.Error = err.Error()
	} else {
		st.Order = OrderStatus{First: info.State.FirstSeq, Last: info.State.LastSeq, Bytes: info.State.Bytes, Limit: info.Config.MaxBytes, Copies: info.Config.Replicas}
		if c := info.Cluster; c != nil {
			st.Order.Leader, st.Order.Behind = c.Leader, copyQuorum(info, st.Members).missing
			st.Order.Holders = holdersOf(info, st.Members)
		}
	}
	n.synced.Store(n.synced.Load().next(&st, info, n.p.b.srv != nil))
	st.Tolerates = toleranceOf(&st, info, n.p.b.voters(), n.p.b.srv != nil)
	if cuts := len(n.situation(time.Now()).cuts); cuts > 0 {
		// The surviving nodes may be the two with the broken link.
		st.Tolerates.Failures = max(0, st.Tolerates.Failures-cuts)
		st.Tolerates.Reasons = append(st.Tolerates.Reasons, fmt.Sprintf("links that are cut: %d", cuts))
	}
	return st, info
}

func (n *Node) memberStatuses() (all []MemberStatus) {
	peers, last := n.situation(time.Now()).peers, n.replicated.last.Load()
	for _, p := range peers {
		last = max(last, p.beat.Last)
	}
	for _, p := range peers {
		s := MemberStatus{Member: p.withoutFormat(), LogFormat: p.format(), SilentMillis: p.directSilence.Milliseconds(), Last: p.beat.Last}
		s.Lag, s.ClockMillis = last-s.Last+p.beat.Pending, n.p.clock.offset(p.Name).Milliseconds()
		s.Disk, s.paused = p.beat.Disk, p.beat.Paused
		switch {
		case p.Name != n.o.Node && p.isStarting():
			s.Phase = "starting"
		case p.Live && n.isStopping(p.Member):
			s.Phase = "stopping"
		}
		all = append(all, s)
	}
	return all
}

// Stats holds a node's cluster metrics.
type Stats struct {
	Live        int64 // members that have neither left nor expired
	Tolerates   int64 // a recent value of Tolerance.Failures
	Leads       bool
	Available   bool
	Last        uint64        // last entry received
	Behind      uint64        // entries known to exist but not received yet
	Pending     int64         // proposals received but not applied yet
	Waiting     int64         // bytes proposed by this node but not committed yet
	Need        uint64        // first entry of the replicated log that this node may need to read again
	Resent      int64         // chunks sent more than once
	OrderBytes  int64         // size of the replicated log; 0 except on the leader
	ClockOffset time.Duration // skew of this machine's clock from the majority's
	SlowSync    time.Duration // this node's longest recent disk wait
	Refused     int64         // chunks rejected as duplicate, out of order or expired
	Saturated   time.Duration // elapsed time, weighted by the sender's load

	BodyBytes     int64 // size of the bodies stored on this node
	BodiesSent    int64
	BodiesInlined int64 // bodies that timed out and fell back to the stream
	BodiesFetched int64
	BodiesDamaged int64

	Members int64 // including stopped and expired members
}

func (n *Node) Stats() Stats {
	_, pending := n.store.Following()
	r := n.replicated
	f := Stats{
		Live: int64(len(n.Live())), Leads: n.Leads(), Available: n.store.Available() == nil, Last: r.last.Load(), Pending: int64(pending), Need: n.need(),
		Resent: r.out.resent.Load(), Refused: r.refused.Load(), OrderBytes: n.streamBytes.Load(),
	}
	if f.Available {
		f.Tolerates = n.tolerates.Load()
	}
	f.ClockOffset = n.p.clock.offset(n.o.Node)
	f.SlowSync = max(n.o.disks.of(n.o.Node), n.p.b.disk.Waited())
	if k := r.known.Load(); k > f.Last {
		f.Behind = k - f.Last
	}
	f.Waiting, f.Saturated = r.out.waitingBytes(), r.out.saturatedFor()
	f.Members = int64(len(n.Members()))
	f.BodiesSent, f.BodiesInlined = r.out.bodyCounts()
	if b := n.bodies; b != nil {
		f.BodyBytes, f.BodiesFetched, f.BodiesDamaged = b.store.size(), b.fetched.Load(), b.damaged.Load()
	}
	return f
}
