package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"
)

// Missing heartbeats cannot distinguish a dead node from a busy one, so their timeout is long. A
// process exit can be detected sooner: its connections close, and its address stops listening. A
// node that sees both immediately reports the peer as missing. Once a majority does so, the peer
// loses its leader roles.
//
// A firewall that resets connections, or a proxy that restarts, looks the same. These signals
// therefore never expire a member, which would drop the clients of a running node, and delete its
// queues.

const (
	// portCheckTimeout is the dial timeout for checking a peer, and allows for one TCP
	// retransmission. A timeout is needed because a stopped container's address drops connections
	// instead of refusing them.
	portCheckTimeout = 1200 * time.Millisecond
	// heartbeatDrainTime is how long buffered heartbeats may still arrive after their connection
	// closes.
	heartbeatDrainTime = beatEvery
)

// watchHangUps checks whether a member's process has exited when its NATS route closes.
func (n *Node) watchHangUps() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case h := <-n.p.b.hangUps:
			at := time.Now()
			for _, m := range n.Members() {
				if m.Server == h.Server {
					n.tasks.Go(func() { n.noteIfEnded(m.Name, h.Address, at) })
				}
			}
		}
	}
}

func (n *Node) noteIfEnded(name, address string, at time.Time) {
	if isListening(n.ctx, address) || n.ctx.Err() != nil {
		return
	}
	v := &n.view
	v.mu.Lock()
	defer v.mu.Unlock()
	if c := v.contact(name); !c.hasEnded() {
		c.ended = at
		v.announce()
	}
}

// isListening reports whether a process accepts a connection and keeps it. A proxy may accept it
// for a process that is gone, and so may the kernel while it closes the sockets one by one.
func isListening(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: portCheckTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close() // nothing was sent
	conn.SetReadDeadline(time.Now().Add(beatEvery))
	_, err = conn.Read(make([]byte, 1))
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// hasEnded reports whether the peer's process was seen to exit, and no new process has been heard
// from since.
func (c contact) hasEnded() bool {
	return !c.ended.IsZero() && c.heard.Sub(c.ended) < heartbeatDrainTime
}

// isLost reports whether a member has exited or gone silent, as confirmed by a majority. One node's
// view is not enough, because that node may itself be partitioned or paused.
func (s situation) isLost(p peerState) bool {
	misses := func(other peerState) bool {
		return other.Name == s.self.Node || other.isRunning() && slices.Contains(other.beat.Misses, p.Name)
	}
	return !p.isRunning() && s.isMajority(len(s.names(misses)))
}
