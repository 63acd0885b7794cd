package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/logstore"
)

// Raft assumes that a disk never goes back. When copies of running nodes are restored, disks do: the
// order loses committed entries, and may fit none of the logs. This file deals with both.

// errNewOrder means that the order was replaced while the node was starting. It opens again.
var errNewOrder = errors.New("the cluster has a new replicated log")

// forked reports whether the order has lost an entry that this node has seen at a sequence. last is
// the end of the stream as its leader has told it, and isOwn recognizes the entry.
func (n *Node) forked(ctx context.Context, sequence, last uint64, isOwn func(*chunk) bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, apiSlow+n.o.disks.times(syncsPerWrite))
	defer cancel()
	if sequence > last {
		// A deposed leader may have told the end. Only a write proves where it is: a chunk of epoch 0,
		// which no roster counts.
		probe := beginChunk(nil, kindData, n.o.Node, 0, 0)
		finishChunk(probe, 0)
		ack, err := n.s.js.Publish(ctx, n.o.subject("order"), probe)
		if err != nil || ack.Sequence <= sequence {
			return err == nil, err
		}
	}
	m, err := query(ctx, n.o.disks, func(ctx context.Context) (*jetstream.RawStreamMsg, error) { return n.s.s.GetMsg(ctx, sequence) })
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil // trimmed or damaged, which following finds out
	}
	if err != nil {
		return false, err
	}
	c, err := parseChunk(m.Data)
	return err == nil && !isOwn(&c), nil
}

// checkReplica ends the Peer with a fault if its server stores entries that the order has lost. NATS
// would keep them and skip the true ones. The next start is that of a new voter.
func (n *Node) checkReplica(ctx context.Context) error {
	r := findReplica(n.o.Dir, n.s.identity)
	for _, upTo := range []uint64{n.p.replicaEnd, math.MaxUint64} { // true entries may follow the lost ones
		sequence, own := r.latest(upTo)
		if sequence == 0 {
			continue
		}
		info, err := n.s.info(ctx)
		if err != nil {
			return err
		}
		forked, err := n.forked(ctx, sequence, info.State.LastSeq, func(c *chunk) bool {
			return c.incarnation == own.incarnation && c.number == own.number && c.named == own.named && bytes.Equal(c.body, own.body)
		})
		if err != nil {
			return err
		}
		if forked {
			err := os.Remove(filepath.Join(OrderDir(n.o.Dir), nameFile))
			n.p.b.fail(fmt.Sprintf("its copy has an entry %d that the other nodes have lost, as after a restore", sequence))
			return &permanentError{errors.Join(n.p.Fault(), err)}
		}
	}
	return nil
}

// refounder returns the node whose log begins a new order, or "". That needs every member to say that
// its log cannot follow the order, so that no other part of the cluster can go on. It also needs a
// majority to be out of step, which takes a restore, or a damaged replica that the others follow.
func refounder(at *position, all map[string][]greeting) string {
	for name := range at.roster.members {
		if len(all[name]) == 0 {
			return ""
		}
	}
	var best greeting
	restored := 0
	for _, gs := range all {
		g := gs[0]
		if len(gs) > 1 || g.Identity != at.identity || g.Misfit != outOfStep && g.Misfit != unreadable {
			return ""
		}
		if g.Misfit == outOfStep {
			restored++
		}
		if g.Last > best.Last || g.Last == best.Last && g.Node < best.Node {
			best = g
		}
	}
	if 2*restored <= len(all) {
		return ""
	}
	return best.Node
}

// refoundIfDue replaces the order by one that begins with this node's log, if this node is the
// refounder, and then returns errNewOrder. After a crash in between, the nodes ask for a recovery.
func (n *Node) refoundIfDue(ctx context.Context, so logstore.Options, at *position) error {
	all, err := n.p.greet(ctx)
	if err != nil || len(all) < len(n.o.Seeds) || refounder(at, all) != n.o.Node || len(n.o.External) > 0 {
		return nil // the caller asks again
	}
	n.o.Errorf("no node's log fits the replicated log, as after a restore of copies of running nodes: a new replicated log "+
		"begins with this node's log, the furthest; what was confirmed after position %d is missing", at.last>>placeBits)
	if err := n.dropOrder(ctx); err != nil {
		return err
	}
	if err := endOrder(ctx, so); err != nil {
		return err
	}
	begin, err := look(so)
	if err != nil {
		return err
	}
	n.p.refounded.Store(at.identity)
	n.p.refoundedAt.Store(new(time.Now()))
	err = retry(ctx, n.o, "founding the new replicated log", func(ctx context.Context) error {
		_, err := findStream(ctx, n.p.js, n.o)
		if errors.Is(err, errNoStream) {
			_, err = createStream(ctx, n.p.js, n.o, baseFor(begin.last), begin.origin(), n.s.replicas)
		}
		return err
	})
	if err != nil {
		return err
	}
	return errNewOrder
}

// dropOrder deletes the stream. This node's copy of it is kept, because it may have entries that no
// log has.
func (n *Node) dropOrder(ctx context.Context) error {
	if r := findReplica(n.o.Dir, n.s.identity); r != nil {
		folder := filepath.Join(n.o.Dir, asideName(asideOrder))
		err := r.copyTo(folder)
		if err == nil && n.bodyBytes() > 0 {
			err = os.CopyFS(filepath.Join(folder, bodiesFolder), os.DirFS(bodiesDir(n.o.Dir)))
		}
		if err != nil {
			return fmt.Errorf("keeping a copy of the old replicated log: %w", err)
		}
	}
	return retry(ctx, n.o, "deleting the old replicated log", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*apiTry)
		defer cancel()
		if err := n.p.js.DeleteStream(ctx, n.o.streamName()); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}
