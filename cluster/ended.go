package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"
)

// Silence does not tell a dead node from a busy one, so it is given much time. But the kernel
// closes the connections of a process that ends, and nothing listens at its address afterwards. A
// node that sees both says at once that it misses the other. When a majority says so, the other
// loses its leads.
//
// A firewall that resets connections, or a proxy that restarts, leaves the same traces. So they
// never end an epoch: that would drop the clients of a running node, and delete its queues.

const (
	// knockLimit is how long an address may take to accept a connection. It lets TCP repeat a lost
	// request once. The address of a container vanishes with its process, and refuses nothing.
	knockLimit = 1200 * time.Millisecond
	// lastWords is for how long after the end of a connection its heartbeats may still be read.
	lastWords = beatEvery
)

// watchHangUps finds out whether the members that close their routes have ended.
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
	conn, err := (&net.Dialer{Timeout: knockLimit}).DialContext(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer conn.Close() // nothing was sent
	conn.SetReadDeadline(time.Now().Add(beatEvery))
	_, err = conn.Read(make([]byte, 1))
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded)
}

// hasEnded reports whether this node has seen the other's process end, and heard no further one.
func (c contact) hasEnded() bool { return !c.ended.IsZero() && c.heard.Sub(c.ended) < lastWords }

// isLost reports whether a member has ended or fallen silent, and a majority misses it. One node's
// word is not enough, because that node may be the one that was cut off or stood still.
func (s situation) isLost(p peerState) bool {
	misses := func(other peerState) bool {
		return other.Name == s.self.Node || other.isRunning() && slices.Contains(other.beat.Misses, p.Name)
	}
	return !p.isRunning() && s.isMajority(len(s.names(misses)))
}
