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
	// faultEvery is how often a node checks for a fault, and for free disk space after a fault.
	faultEvery = time.Second
	// logFullAfter is how long the log may wait for disk space before the node fails and drops its
	// clients.
	logFullAfter = 5 * time.Second
	// probeBytes is the disk space that the embedded server needs to start and to commit
	// acknowledgements.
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

// supervise raises a fault if JetStream is disabled or hung, and shuts the server down after any
// fault. The other servers would otherwise keep relying on it.
func (b *natsServer) supervise(diskTimeout time.Duration) {
	go b.watchServer(diskTimeout)
	<-b.life.Done()
	if err := b.shutDown(); err != nil {
		b.abandoned <- err
	}
}

func (b *natsServer) watchServer(diskTimeout time.Duration) {
	// Give the disk watchdog time to distinguish a hung disk from a hung server.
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

// withCancelOn returns a child of ctx that is also cancelled when other is, with the same cause.
func withCancelOn(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// probe writes a test file, and returns an error if the disk has no room for the embedded server.
func (p *Peer) probe() error {
	name, filling := filepath.Join(OrderDir(p.o.Dir), "probe"), make([]byte, probeBytes)
	rand.Read(filling) // cannot fail; the file system might compress zeros
	err := os.WriteFile(name, filling, 0o600)
	os.Remove(name)                     // the next probe replaces it
	if errors.Is(err, os.ErrNotExist) { // the next start recreates the directory
		return nil
	}
	return err
}

// faultIfFull reports whether the disk is full, and if so marks the Peer as faulted without
// starting a server. The caller then waits for space, as after any fault.
func (p *Peer) faultIfFull() bool {
	if free, err := vfs.OS.Free(p.o.Dir); err != nil || free >= probeBytes || len(p.o.External) > 0 {
		return false
	}
	p.b = &natsServer{}
	p.b.life, p.b.end = context.WithCancelCause(context.Background())
	p.b.fail("its disk is full")
	return true
}

// AwaitDiskSpace waits until the data directory is writable or ctx ends. It frees space if it can,
// first by releasing the reserve and then by deleting the local log (shrink.go). It fails if the
// embedded server does not stop after a fault. The process must then exit.
func (p *Peer) AwaitDiskSpace(ctx context.Context) error {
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
			if err := p.discardLog(ctx); err != nil {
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

// watchDisk maintains the disk reserve, and closes the log if a full disk stalls it for too long.
func (n *Node) watchDisk() {
	n.holdReserve()
	hasFreeSpace := n.freeSpaceTimer()
	n.every(faultEvery, func() {
		if hasFreeSpace() {
			n.holdReserve()
		} else {
			n.abortLog()
		}
	})
}

// freeSpaceTimer returns a check to call periodically. The check raises a fault and returns false
// once a full disk has stalled the log for logFullAfter. A stalled member would otherwise keep its
// messages, partitions and leadership without serving them.
func (n *Node) freeSpaceTimer() (hasFreeSpace func() bool) {
	var before uint64
	since := time.Now()
	return func() bool {
		applied, _ := n.store.Following()
		if applied != before || !n.store.WaitsForSpace() {
			before, since = applied, time.Now()
		} else if time.Since(since) >= logFullAfter {
			n.p.b.fail("the disk that holds its log is full")
			return false
		}
		return true
	}
}

// abortLog closes the log while it is still in use. That is the only way to unblock a committed
// transaction that is waiting for disk space.
func (n *Node) abortLog() {
	n.store.Close() // Node.Close gets the same error
}
