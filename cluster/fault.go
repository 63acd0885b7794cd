package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// FaultError means that this node can no longer store the replicated log, most often because its
// disk is full or hangs. JetStream never recovers from a failed write, so the Peer must be closed
// and started again.
type FaultError struct{ Reason string }

func (e *FaultError) Error() string { return "this node cannot store the replicated log: " + e.Reason }

const (
	// faultEvery is how often a node looks for a fault, and for room after one.
	faultEvery = time.Second
	// logFullAfter is how long the log may wait for room before the node gives up its clients.
	logFullAfter = 5 * time.Second
	// probeBytes is the room that a server needs to start and to order acknowledgements.
	probeBytes = 4 << 20
)

// Fault returns the *FaultError that has ended this Peer, or nil.
func (p *Peer) Fault() error {
	if fault, is := errors.AsType[*FaultError](context.Cause(p.b.life)); is {
		return fault
	}
	return nil
}

// fail marks the NATS server as failed. Only the first reason counts.
func (b *natsServer) fail(reason string) { b.end(&FaultError{reason}) }

// supervise takes it for a fault when JetStream is off or hangs, and shuts the server down after
// any fault. The other servers would otherwise go on counting on this one.
func (b *natsServer) supervise(diskTimeout time.Duration) {
	go b.watchServer(diskTimeout)
	<-b.life.Done()
	if err := b.shutDown(); err != nil {
		b.abandoned <- err
	}
}

func (b *natsServer) watchServer(diskTimeout time.Duration) {
	// The disk's watchdog must have the time to tell a hung disk from a hung server.
	limit := max(lockLimitMin, 2*diskTimeout)
	for {
		select {
		case <-b.life.Done():
			return
		case <-time.After(faultEvery):
		}
		if !b.srv.JetStreamEnabled() {
			b.fail("the embedded NATS server has switched JetStream off")
		} else if b.disk != nil && !b.returnsWithin(limit, b.takeLocks) {
			b.fail(fmt.Sprintf("the embedded NATS server has not answered for %v", limit))
		}
	}
}

// endingWith returns a context that also ends with another one, and for the same cause.
func endingWith(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// probe returns why the disk has no room for the embedded server, or nil.
func (p *Peer) probe() error {
	name, filling := filepath.Join(OrderDir(p.o.Dir), "probe"), make([]byte, probeBytes)
	rand.Read(filling) // crypto/rand does not fail; zeros may take no room
	err := os.WriteFile(name, filling, 0o600)
	os.Remove(name)                     // the next probe replaces it
	if errors.Is(err, os.ErrNotExist) { // a start makes the directory again
		return nil
	}
	return err
}

// faultIfFull gives the Peer a fault in the place of a server if the disk is full. The caller then
// waits for room, as after any fault.
func (p *Peer) faultIfFull() bool {
	if free, err := vfs.OS.Free(p.o.Dir); err != nil || free >= probeBytes || len(p.o.External) > 0 {
		return false
	}
	p.b = &natsServer{}
	p.b.life, p.b.end = context.WithCancelCause(context.Background())
	p.b.fail("its disk is full")
	return true
}

// AwaitRoom returns when the data directory takes writes, or ctx ends. It makes room where it can:
// first from the reserve, and then by giving up the log (shrink.go). It fails if the embedded
// server does not stop after a fault. The process must then exit.
func (p *Peer) AwaitRoom(ctx context.Context) error {
	if p.Fault() != nil {
		if err := p.b.shutDown(); err != nil {
			return err
		}
	}
	if p.b.hung.Load() {
		return p.b.awaitDisk(ctx)
	}
	if p.releaseReserve() && p.probe() == nil {
		return nil
	}
	for asked := (time.Time{}); ; {
		if time.Since(asked) >= shrinkEvery {
			if err := p.giveUpLog(ctx); err != nil {
				p.o.log.Warnf("this node cannot free disk space automatically: %v", err)
			}
			asked = time.Now()
		}
		err := p.probe()
		if err == nil {
			return nil
		}
		p.o.Errorf("waiting for this node's disk to accept writes again: %v", err)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(faultEvery):
		}
	}
}

// watchDisk keeps the reserve, and closes the log after a fault of roomTimer.
func (n *Node) watchDisk() {
	n.holdReserve()
	hasRoom := n.roomTimer()
	n.every(faultEvery, func() {
		if hasRoom() {
			n.holdReserve()
		} else {
			n.abortLog()
		}
	})
}

// roomTimer returns a function to call regularly. It declares a fault, and returns false, when the
// log has applied nothing for want of room. A member in that state would keep its messages,
// partitions and leadership without serving them.
func (n *Node) roomTimer() (hasRoom func() bool) {
	var before uint64
	since := time.Now()
	return func() bool {
		applied, _ := n.store.Following()
		if applied != before || !n.store.WaitsForRoom() {
			before, since = applied, time.Now()
		} else if time.Since(since) >= logFullAfter {
			n.p.b.fail("the disk that holds its log is full")
			return false
		}
		return true
	}
}

// abortLog closes the log under its users. Nothing else ends a commit that was ordered and now
// waits for room.
func (n *Node) abortLog() {
	n.store.Close() // Node.Close gets the same error
}
