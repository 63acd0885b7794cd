package cluster

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// joinInfo describes the cluster to a starting node. Only members that accept writes send it.
type joinInfo struct {
	Voters  []natsd.VoterID `json:"voters"`  // the meta group and the members' servers
	Removed []string        `json:"removed"` // former members
	Log     *logSize        `json:"log,omitempty"`
	Epoch   uint64          `json:"epoch,omitempty"`   // the responding member's epoch
	Running []string        `json:"running,omitempty"` // live members whose heartbeats the responder receives
}

// admit decides whether the embedded server may start in the data directory. It runs before the
// server starts, because NATS gives a vote to every server that connects.
func (p *Peer) admit() (err error) {
	o := &p.o
	if p.home, err = readHome(o.Dir); err != nil {
		return err
	}
	if len(o.External) > 0 {
		if p.home.Replaced && p.home.Node == o.Node { // with external NATS, a node may change its name
			return &dismissedError{o.Node, p.home.Cluster, true}
		}
		return nil
	}
	p.self.Replaces = p.home.Replaces
	if err := p.home.check(o); err != nil {
		return err
	}
	others, err := p.scout()
	if err != nil {
		return err
	}
	hasSameName := func(g greeting) bool { return g.Node == p.home.Node && g.JoinInfo != nil }
	if p.home.Epoch == 0 && slices.ContainsFunc(others, hasSameName) {
		// Opening the log is slow, so do it only for a name conflict.
		if at, err := peekPosition(o.Dir); err == nil { // on error, the start is still refused below
			p.home.recallEpoch(at.roster)
		}
	}
	for _, g := range others {
		if err := g.checkConflict(o, p.home); err != nil {
			return p.noteReplaced(err)
		}
	}
	if !p.mayDropDamaged(others) && p.home.server != "" && !isRemovedVoter(p.home.server, others) {
		p.replicaEnd, _ = findReplica(o.Dir, p.home.Identity).latest(math.MaxUint64)
		return nil
	}
	to, err := setReplicaAside(o.Dir)
	if to != "" {
		o.log.Warnf("this node starts as a new voter; its old replica of the replicated log is in %s and can be deleted", to)
	}
	return err
}

// checkConflict returns an error if a node with these options and this data directory must not join
// the cluster of the node that sent the greeting.
func (g *greeting) checkConflict(o *Options, h home) error {
	if err := g.dismissal(o, h); err != nil {
		return err
	}
	switch {
	case g.Node == o.Node:
		return nameTaken(o.Node)
	case h.Identity == "" && h.Replaces != "" && g.Identity == h.Replaces:
		return g.notReplaced(o.Dir)
	case h.Identity == "":
		return nil
	case g.Replaces == h.Identity:
		return g.hasReplaced(o.Dir)
	case g.JoinInfo != nil && g.Identity != h.Identity:
		return otherReplicatedLog(o, h.Identity, g.Identity)
	}
	return nil
}

// notReplaced returns the error for a restored or recovered directory whose peer still follows the
// old replicated log. Only a peer that accepts writes proves that the restored directory is not
// needed.
func (g *greeting) notReplaced(dir string) error {
	state := "so the other nodes may have newer data. If most of them still have their disks, the safe step is"
	if g.JoinInfo != nil {
		state = "and accepts writes, so the other nodes have newer data. The safe step is"
	}
	return fmt.Errorf("%s was restored or recovered, but node '%s' still follows the previous replicated log, %s to move "+
		"THIS node's data directory away and start it with an empty one. Emptying the other nodes instead "+
		"reverts the cluster to the restored data, and loses all writes confirmed since", dir, g.Node, state)
}

// hasReplaced returns the error for a member whose peer was restored or recovered.
func (g *greeting) hasReplaced(dir string) error {
	harmless := ""
	if g.Identity == "" { // no cluster has been created from that node's log yet
		harmless = fmt.Sprintf("If most nodes still have their disks, the safe step is to start '%s' with "+
			"an empty data directory, and to restart this node unchanged. ", g.Node)
	}
	return fmt.Errorf("node '%s' was restored or recovered, but %s still follows the previous replicated log "+
		"and may hold newer data. %sTo use the restored data and lose all writes confirmed "+
		"since, move this directory away, and start this node with an empty one", g.Node, dir, harmless)
}

func nameTaken(node string) error {
	return fmt.Errorf("another process is already running as node '%s': give each node a unique name (--node)", node)
}

func otherReplicatedLog(o *Options, own, theirs string) error {
	return fmt.Errorf("the log in %s follows another replicated log (%s) than cluster '%s' does (%s): it belongs to another "+
		"cluster, or this cluster was recreated. Correct cluster.seeds and cluster.name, or give the node an "+
		"empty data directory. Keep the old directory, because the cluster may lack its messages%s",
		o.Dir, own, o.Name, theirs, o.refoundingAdvice())
}

// isRemovedVoter reports whether members have answered and none of them counts the server as a
// voter. NATS does not take a removed server back for five minutes.
func isRemovedVoter(server string, others []greeting) bool {
	answered := false
	for _, g := range others {
		if g.JoinInfo != nil && slices.Contains(g.JoinInfo.Voters, natsd.VoterOf(server)) {
			return false
		}
		answered = answered || g.JoinInfo != nil
	}
	return answered
}

// joinInfo returns nil while this node rejects writes, because its cluster view may be stale.
func (n *Node) joinInfo() *joinInfo {
	if n.store.Available() != nil {
		return nil
	}
	r := &joinInfo{Voters: slices.Collect(maps.Keys(n.p.b.voters())), Epoch: n.Epoch()}
	r.Running = n.situation(time.Now()).names(func(p peerState) bool {
		return p.Live && !p.heard.IsZero() && p.isRunning()
	})
	n.store.Scan(roster.WriterPrefix, func(key string, _ []byte) bool {
		r.Removed = append(r.Removed, strings.TrimPrefix(key, roster.WriterPrefix))
		return true
	})
	members, err := readMembers(n.store)
	if err != nil {
		return nil
	}
	r.Log = n.logSize(len(members))
	for _, m := range members {
		r.Voters = append(r.Voters, natsd.VoterOf(m.Server))
		r.Removed = slices.DeleteFunc(r.Removed, func(name string) bool { return name == m.Name })
	}
	return r
}

// noteJoined records in the data directory and in the greeting that the node has joined.
func (p *Peer) noteJoined(n *Node) error {
	p.mu.Lock()
	p.member, p.self.Identity, p.self.Ready = n, n.s.identity, true
	p.mu.Unlock()
	p.b.joined.Store(true)
	p.b.manageVoters()
	h := &p.home
	h.Cluster, h.Node, h.Identity = p.o.Name, p.o.Node, n.s.identity
	h.Epoch, h.Replaced = n.Epoch(), false
	return h.write(p.o.Dir)
}
