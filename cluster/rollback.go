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

// Raft assumes that disks never lose synced data. Restoring disk snapshots of running nodes breaks
// that assumption, and the replicated log loses committed entries. This file detects logs and
// replicas that still hold those entries. If no log matches the replicated log, the nodes wait for
// a manual recovery, because only the operator may discard confirmed messages.

// forked reports whether the replicated log has lost an entry that this node has seen at a
// sequence. last is the stream's end as its leader reports it, and isOwn recognizes the entry.
func (n *Node) forked(ctx context.Context, sequence, last uint64, isOwn func(*roster.Chunk) bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout+n.o.disks.times(syncsPerWrite))
	defer cancel()
	if sequence > last {
		// A deposed leader may have reported a stale end, so confirm it with a write. The chunk has
		// epoch 0, which every roster ignores.
		probe := roster.BeginChunk(nil, roster.KindData, n.o.Node, 0, 0)
		roster.FinishChunk(probe, 0)
		ack, err := n.s.js.Publish(ctx, n.o.subject("order"), probe)
		if err != nil || ack.Sequence <= sequence {
			return err == nil, err
		}
	}
	m, err := query(ctx, n.o.disks, func(ctx context.Context) (*jetstream.RawStreamMsg, error) { return n.s.s.GetMsg(ctx, sequence) })
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil // trimmed or damaged; Follow detects which
	}
	if err != nil {
		return false, err
	}
	c, err := roster.ParseChunk(m.Data)
	return err == nil && !isOwn(&c), nil
}

// checkReplica ends the Peer with a fault if its server stores entries that the replicated log has
// lost. NATS would keep those entries instead of the cluster's. The server restarts as a new voter.
func (n *Node) checkReplica(ctx context.Context) error {
	r := findReplica(n.o.Dir, n.s.identity)
	// Valid entries may follow the diverged ones.
	for _, upTo := range []uint64{n.p.replicaEnd, math.MaxUint64} {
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
