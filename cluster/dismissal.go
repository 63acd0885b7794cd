package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// A node's membership ends permanently when the operator removes it, or starts another directory
// under its name. Its server then loses its vote, so the node would serve without holding a
// replica. The node learns of its removal from the greetings of the members, or else from the log
// once it has caught up.

// Remove permanently removes a stopped or expired node from the cluster. It refuses to remove a
// live node. After an error nothing was changed, unless the error says otherwise.
func (n *Node) Remove(ctx context.Context, name string) error {
	if tie := n.tieWarnings(); tie != nil {
		return fmt.Errorf("node '%s' was not removed: %s", name, cmp.Or(n.p.Mismatch(), tie[0]))
	}
	// The sender retries a chunk forever, so confirm the quorum before submitting the removal.
	if err := n.proveMajority(ctx); err != nil {
		remedy := cmp.Or(n.p.Mismatch(), "start the stopped ones; if they are permanently lost, "+recoverAdvice)
		return fmt.Errorf("node '%s' was not removed, because that needs a majority of the nodes (%w): %s", name, err, remedy)
	}
	m, is, err := n.storedMember(name)
	switch {
	case err != nil:
		return err
	case !is:
		return fmt.Errorf("there is no node '%s' in the cluster", name)
	case m.Live:
		return fmt.Errorf("node '%s' is live: stop it first, or wait until 'polylog cluster status' shows it as gone", name)
	}
	if err := n.replicated.out.control(roster.KindForget, name, m.Epoch); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	return retry(ctx, n.o, "waiting for the removal of node '"+name+"'", func(context.Context) error {
		now, is, err := n.storedMember(name)
		switch {
		case err != nil || !is:
			return err
		case now.Epoch != m.Epoch:
			return &permanentError{fmt.Errorf("node '%s' restarted during its removal, and is still a member", name)}
		}
		return errors.New("the removal may still take effect; check with 'polylog cluster status'")
	})
}

// removalWait bounds each of the two writes of a removal. Both fit within the command's request
// timeout.
const removalWait = 4 * apiTimeout / 5

// proveMajority confirms the quorum with a round trip through the replicated log that changes
// nothing.
func (n *Node) proveMajority(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removalWait)
	defer cancel()
	if n.store.CatchUp(ctx) == nil {
		return nil
	}
	if why := n.replicated.unavailable.Load(); why != nil {
		return why.Err
	}
	return errors.New("a write was not replicated in time")
}

// storedMember reads a member from the log, which may be ahead of Members.
func (n *Node) storedMember(name string) (m Member, is bool, err error) {
	members, err := readMembers(n.store)
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return members[i], true, err
	}
	return m, false, err
}

// dismissedError means that this data directory's node was permanently removed or replaced.
type dismissedError struct {
	node, cluster string
	replaced      bool // another directory took over the name; false if removed
}

func (e *dismissedError) Error() string {
	if e.replaced {
		return fmt.Sprintf("this node was replaced: another process is already running as node '%s', or "+
			"has used that name since this node stopped; leave this node stopped, or start "+
			"it with an empty data directory and a unique name (--node)", e.node)
	}
	return fmt.Sprintf("node '%s' was removed from the cluster '%s': leave it stopped, or start it with "+
		"an empty data directory to add it again", e.node, e.cluster)
}

// hasJoined reports whether the directory has joined the given replicated log as this node.
func (h home) hasJoined(o *Options, identity string) bool {
	return h.Identity != "" && h.Identity == identity && h.Node == o.Node
}

// dismissal returns a *dismissedError if the greeting shows that this node was removed or replaced.
// A sender with the same name is the replacement only if its epoch is higher, because a replaced
// process that resumes from a pause also claims to be a member.
func (g *greeting) dismissal(o *Options, h home) error {
	switch {
	case g.JoinInfo == nil || !h.hasJoined(o, g.Identity):
		return nil
	case g.Node == o.Node && h.Epoch != 0 && g.JoinInfo.Epoch > h.Epoch:
		return &dismissedError{o.Node, o.Name, true}
	case g.Node != o.Node && slices.Contains(g.JoinInfo.Removed, o.Node):
		return &dismissedError{o.Node, o.Name, false}
	}
	return nil
}

// recallEpoch fills in Epoch from the log's roster, for a home file written by an older release. If
// the roster names a different server, the log has already applied the replacement's join, so this
// directory had the previous epoch.
func (h *home) recallEpoch(r *roster.Roster) {
	m, is := r.Members[h.Node]
	if h.Epoch != 0 || !is {
		return
	}
	h.Epoch = m.Epoch
	if m.Server != h.server {
		h.Epoch--
	}
}

// checkDismissal checks the caught-up log for this node's removal or replacement. Only a process
// that has already joined can count as replaced, because a new process may be using a disk that the
// operator reinstalled on purpose.
func (n *Node) checkDismissal(ctx context.Context) error {
	p := n.p
	now, is, err := n.storedMember(n.o.Node)
	_, wasEver := n.store.Get(roster.WriterPrefix + n.o.Node)
	hasJoined := wasEver && p.home.hasJoined(n.o, n.s.identity)
	keptServer := p.b.name != "" && p.b.name == p.home.server // admit kept the existing replica
	switch epoch := p.lastEpoch.Load(); {
	case err != nil:
		return err
	case hasJoined && !is:
		return &dismissedError{n.o.Node, n.o.Name, false}
	case hasJoined && epoch != 0 && now.Epoch > epoch:
		return &dismissedError{n.o.Node, n.o.Name, true}
	case keptServer && now.Server != p.b.name: // the leader removes such a server while it is down
		return retry(ctx, n.o, "checking whether this node is still a voter", func(ctx context.Context) error {
			return p.checkVote(ctx, hasJoined)
		})
	}
	return nil
}

// checkVote fails the Peer if its server is no longer a voter. admit cannot detect that while no
// member accepts writes. At the next start, admit makes the node a new voter. A node that has never
// joined does not wait for a member, because the cluster may have none yet.
func (p *Peer) checkVote(ctx context.Context, hasJoined bool) error {
	all, err := sayHello(ctx, p.b.nc, &p.o, helloWait)
	switch {
	case err != nil:
		return err
	case isRemovedVoter(p.b.name, all):
		p.b.fail("its embedded NATS server was removed from the cluster's voters")
		return &permanentError{p.Fault()}
	case hasJoined && !slices.ContainsFunc(all, func(g greeting) bool { return g.JoinInfo != nil }):
		return errors.New("no other node accepts writes yet")
	}
	return nil
}

// noteReplaced persists the Replaced flag if err says that this node was replaced, and returns err.
// Otherwise a service manager's restart loop could reclaim the name while the replacement is
// restarting.
func (p *Peer) noteReplaced(err error) error {
	if dismissed, is := errors.AsType[*dismissedError](err); !is || !dismissed.replaced || p.home.Replaced {
		return err
	}
	p.home.Replaced = true
	return errors.Join(err, p.home.write(p.o.Dir))
}
