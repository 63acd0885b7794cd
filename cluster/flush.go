package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/polylog-broker/polylog/logstore/revision"
)

// A stopped node may be rolled back to a release that cannot read chunks that use dispatch by the
// log (logstore.Desk). Its peers stop sending those when they apply its stopping mark, but a
// lagging peer applies the mark late. So before the node leaves, it asks each peer to flush: to
// catch up, and to get its remaining chunks committed.

const (
	// subjectFlush is the subject prefix for flush requests to a node. Older releases do not
	// subscribe.
	subjectFlush = "flush."
	// flushLimit bounds the delay that a frozen peer adds to a shutdown.
	flushLimit = 5 * time.Second
	flushPoll  = 10 * time.Millisecond
)

// FlushPeers waits until no member can still send a chunk that uses dispatch by the log. Call it
// between Withdraw and Leave. After an error the node can still leave, but a release without that
// feature may fail to start on its data.
func (n *Node) FlushPeers(ctx context.Context) error {
	if !n.store.AllHaveRevision(revision.Dealing) || !n.replicated.hasDealt.Load() && !n.store.HasDesks() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	peers := slices.DeleteFunc(n.Live(), func(m Member) bool { return m.Name == n.o.Node })
	results := make(chan error, len(peers))
	for _, m := range peers {
		go func() { results <- n.askToFlush(ctx, m) }()
	}
	err := n.flush(ctx)
	for range peers {
		err = errors.Join(err, <-results)
	}
	return err
}

// askToFlush returns nil once the member has flushed or has exited, or if it does not support flush
// requests.
func (n *Node) askToFlush(ctx context.Context, m Member) error {
	answered := make(chan error, 1)
	go func() {
		_, err := n.p.b.nc.RequestWithContext(ctx, n.o.subject(subjectFlush+m.Name), nil)
		answered <- err
	}()
	for !n.Dead(m.Name, m.Epoch) && !n.replicated.hasEnded(m.Server) {
		select {
		case err := <-answered:
			if err != nil && !errors.Is(err, nats.ErrNoResponders) {
				return fmt.Errorf("waiting for node '%s': %w", m.Name, err)
			}
			return nil
		case <-time.After(flushPoll):
		}
	}
	return nil
}

// answerFlushes serves the flush requests of stopping nodes until this node closes.
func (n *Node) answerFlushes() {
	sub, err := n.p.b.nc.SubscribeSync(n.o.subject(subjectFlush + n.o.Node))
	if err != nil {
		return // The connection is closed, so this node sends no chunks either.
	}
	n.tasks.Go(func() {
		defer sub.Unsubscribe() // the connection may be gone
		for {
			request, err := sub.NextMsgWithContext(n.ctx)
			if err != nil {
				return
			}
			ctx, cancel := context.WithTimeout(n.ctx, flushLimit)
			if n.flush(ctx) == nil {
				request.Respond(nil) // the requester has a timeout
			}
			cancel()
		}
	})
}

// flush applies all committed entries, and then waits until this node's chunks that dispatch are
// committed. The final round trip ensures that any resent duplicates are applied too.
func (n *Node) flush(ctx context.Context) error {
	if err := n.store.CatchUp(ctx); err != nil {
		return err
	}
	for n.replicated.out.holdsVersion(dealingFormat) {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(flushPoll):
		}
	}
	return n.store.CatchUp(ctx)
}

// holdsVersion reports whether an uncommitted chunk has at least this version.
func (o *sender) holdsVersion(version byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	has := func(chunk []byte) bool { return chunk[0] >= version }
	return slices.ContainsFunc(o.quick.chunks, has) || slices.ContainsFunc(o.bulk.chunks, has) ||
		slices.ContainsFunc(o.inFlight, func(f inflightChunk) bool { return has(f.bytes) }) ||
		slices.ContainsFunc(o.bodies.shipments, func(s *shipment) bool { return has(s.Bytes) })
}
