package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore"
)

// copyReason says why a log must be replaced by a copy of another node's.
type copyReason struct {
	why        string
	keep       bool // the log may hold confirmed messages that no other node has
	unreadable bool // the log cannot be opened
}

// prepare replaces the local log with a copy if it cannot follow the stream. The old log is left
// untouched until another node offers a copy.
func (n *Node) prepare(ctx context.Context, so logstore.Options, at position) error {
	var m *copyReason
	err := retry(ctx, n.o, "comparing this node's log with the replicated log", func(ctx context.Context) (err error) {
		if err = n.checkReplica(ctx); err == nil {
			m, err = n.compare(ctx, &at)
		}
		return err
	})
	if err != nil || m == nil {
		return err
	}
	n.o.log.Infof("this node must copy another node's log: %s", m.why)
	var failed string // the source of the last failed copy
	wait := copyTimeout
	return retry(ctx, n.o, "copying the log of another node", func(ctx context.Context) error {
		o, err := n.askForCopy(ctx, failed, wait)
		if err == nil {
			failed = o.Node
			return n.takeOffer(ctx, so, o, m, &at)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			wait = min(2*wait, offerWaitMax)
		}
		return err
	})
}

// checkOrigin refuses a log that belongs to another cluster or holds unrelated data.
func (n *Node) checkOrigin(at *position) error {
	switch {
	case at.identity != "" && at.identity != n.s.identity:
		return otherReplicatedLog(n.o, at.identity, n.s.identity)
	case at.identity == "" && at.last > 0 && at.origin() != n.s.origin:
		return fmt.Errorf("cannot join: the log in %s has existing data, but the cluster '%s' was created from different data. Move "+
			"the directory away, or give the node another one; its messages will not be in the cluster%s",
			n.o.Dir, n.o.Name, n.o.refoundingAdvice())
	}
	return nil
}

// compare returns nil if the local log is a prefix of the replicated log, and the stream still
// holds all later entries.
func (n *Node) compare(ctx context.Context, at *position) (*copyReason, error) {
	info, err := n.s.info(ctx)
	if err != nil {
		return nil, err
	}
	n.p.mu.Lock()
	damaged, logDamage := n.p.damaged, n.p.logDamage
	n.p.damaged, n.p.logDamage = false, nil
	n.p.mu.Unlock()
	first := info.State.FirstSeq
	end, _ := n.s.split(at.last)
	switch {
	case at.damage != nil:
		return &copyReason{fmt.Sprintf("its log is damaged (%v)", at.damage), true, true}, nil
	case at.detached != 0:
		return &copyReason{why: "its log has diverged from the replicated log, because it was repaired or served without the cluster's settings", keep: true}, nil
	case logDamage != nil:
		return &copyReason{why: fmt.Sprintf("its log is damaged (%v)", logDamage)}, nil
	case damaged:
		return &copyReason{why: "a part of the replicated log that it needs is damaged"}, nil
	case at.unfinished:
		return &copyReason{why: "the last copy was not finished"}, nil
	case at.last == 0 && (n.s.base > 0 || first > 1):
		return &copyReason{why: "its log is empty"}, nil
	case max(end, 1) < first:
		return &copyReason{why: fmt.Sprintf("the replicated log begins at %d and this node's log ends at %d", first, end)}, nil
	case at.resumesAt(n.s.numbering) < first:
		return &copyReason{why: "its log ends within a large transaction whose beginning was trimmed"}, nil
	case end == 0:
		return nil, nil
	}
	if forked, err := n.forked(ctx, end, info.State.LastSeq, at.endsWith); err != nil || !forked {
		return nil, err
	}
	return &copyReason{fmt.Sprintf("its log ends with entry %d, which the replicated log does not have; "+
		"the other nodes may have been restored to an earlier state", end), true, false}, nil
}

// setLogAside moves the log to a subfolder so that a copy can replace it, and logs the new
// location.
func (n *Node) setLogAside(so logstore.Options) error {
	folder := asideName(asideLog)
	if err := logstore.SetAside(so.FS, so.Dir, folder); err != nil {
		return err
	}
	n.o.Errorf("%s", asideAdvice(filepath.Join(so.Dir, folder)))
	return nil
}

func asideAdvice(folder string) string {
	return fmt.Sprintf("a log that was set aside may hold confirmed messages that the cluster lacks: read them "+
		"with 'polylog serve --data %s' on other ports and without cluster.*, then delete that folder", folder)
}
