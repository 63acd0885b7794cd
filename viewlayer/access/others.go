package access

import (
	"context"
	"sync"
	"time"
)

const (
	// spreadLimit bounds the wait for a node that answers, and still lacks a change.
	spreadLimit = 10 * time.Second
	// spreadPauseMax is the longest pause between two questions to such a node.
	spreadPauseMax = 100 * time.Millisecond
)

// OtherNodes is the way to the tables of a cluster's other nodes.
type OtherNodes struct {
	// Live lists the other members that are running.
	Live func() []string
	// Version returns Table.Version of a node. It fails soon if the node is silent.
	Version func(ctx context.Context, node string) (uint64, error)
}

// AwaitOtherNodes makes each change wait until the other nodes have it, so that a right or a
// password is gone everywhere when its author is answered.
func (t *Table) AwaitOtherNodes(others OtherNodes) { t.others.Store(&others) }

// Version counts the changes that this node's decisions follow.
func (t *Table) Version() (version uint64) {
	t.read(func(r *rows) { version = parseVersion(r.version) })
	return version
}

// awaitOtherNodes waits until the live nodes have a version. It only logs a node that it has to
// leave behind: the change is durable, and a failing node must not keep an operator from revoking
// rights.
func (t *Table) awaitOtherNodes(ctx context.Context, version uint64) {
	if others := t.others.Load(); others != nil {
		others.Await(ctx, version, t.opts.AfterFunc, func(node string, err error) {
			t.log.Warnf("node %s has not confirmed a change of users or permissions, and will apply it late: %v", quote(node), err)
		})
	}
}

// Await waits until the live nodes have a version. It calls late, from any goroutine, for each node
// that is silent or still behind after spreadLimit. afterFunc is time.AfterFunc.
func (others OtherNodes) Await(ctx context.Context, version uint64, afterFunc func(time.Duration, func()) *time.Timer, late func(node string, why error)) {
	ctx, cancel := context.WithTimeout(ctx, spreadLimit)
	defer cancel()
	var asking sync.WaitGroup
	for _, node := range others.Live() {
		asking.Go(func() {
			if err := others.awaitNode(ctx, node, version, afterFunc); err != nil {
				late(node, err)
			}
		})
	}
	asking.Wait()
}

func (others OtherNodes) awaitNode(ctx context.Context, node string, version uint64, afterFunc func(time.Duration, func()) *time.Timer) error {
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, spreadPauseMax) {
		if has, err := others.Version(ctx, node); err != nil || has >= version {
			return err
		}
		paused := make(chan struct{})
		afterFunc(pause, func() { close(paused) })
		<-paused
	}
	return ctx.Err()
}
