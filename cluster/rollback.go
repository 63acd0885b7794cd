package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
)

// Raft assumes that a disk never goes back. When copies of running nodes are restored, disks do:
// the replicated log loses committed entries. This file finds the logs and replicas that still have
// them. If the replicated log fits no log at all, the nodes wait for a recovery: only the operator
// may give up a confirm.

// forked reports whether the replicated log has lost an entry that this node has seen at a
// sequence. last is the end of the stream as its leader has told it, and isOwn recognizes the
// entry.
func (n *Node) forked(ctx context.Context, sequence, last uint64, isOwn func(*roster.Chunk) bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, apiSlow+n.o.disks.times(syncsPerWrite))
	defer cancel()
	if sequence > last {
		// A deposed leader may have told the end. Only a write proves where it is: a chunk of epoch 0,
		// which no roster counts.
		probe := roster.BeginChunk(nil, roster.KindData, n.o.Node, 0, 0)
		roster.FinishChunk(probe, 0)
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
	c, err := roster.ParseChunk(m.Data)
	return err == nil && !isOwn(&c), nil
}

// checkReplica ends the Peer with a fault if its server stores entries that the replicated log has
// lost. NATS would keep them and skip the true ones. The next start is that of a new voter.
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
		forked, err := n.forked(ctx, sequence, info.State.LastSeq, func(c *roster.Chunk) bool {
			return c.Incarnation == own.Incarnation && c.Number == own.Number && c.Named == own.Named && bytes.Equal(c.Body, own.Body)
		})
		if err != nil {
			return err
		}
		if forked {
			err := os.Remove(filepath.Join(OrderDir(n.o.Dir), nameFile))
			n.p.b.fail(fmt.Sprintf("its replica has entry %d, which the other nodes have lost, possibly in a restore", sequence))
			return &permanentError{errors.Join(n.p.Fault(), err)}
		}
	}
	return nil
}
