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

// AwaitOtherNodes makes each change wait until the other nodes have it, so that a right or a password
// is gone everywhere when its author is answered.
func (t *Table) AwaitOtherNodes(others OtherNodes) { t.others.Store(&others) }

// Version counts the changes that this node's decisions follow.
func (t *Table) Version() (version uint64) {
	t.read(func(r *rows) { version = parseVersion(r.version) })
	return version
}

// awaitOtherNodes waits until the live nodes have a version. It only logs a node that it has to leave
// behind: the change is durable, and a failing node must not keep an operator from revoking rights.
func (t *Table) awaitOtherNodes(ctx context.Context, version uint64) {
	others := t.others.Load()
	if others == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, spreadLimit)
	defer cancel()
	var asking sync.WaitGroup
	for _, node := range others.Live() {
		asking.Go(func() {
			if err := t.awaitNode(ctx, others, node, version); err != nil {
				t.log.Warnf("node %s has not confirmed a change of users or rights, and follows it late: %v", quote(node), err)
			}
		})
	}
	asking.Wait()
}

func (t *Table) awaitNode(ctx context.Context, others *OtherNodes, node string, version uint64) error {
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, spreadPauseMax) {
		if has, err := others.Version(ctx, node); err != nil || has >= version {
			return err
		}
		paused := make(chan struct{})
		t.opts.AfterFunc(pause, func() { close(paused) })
		<-paused
	}
	return ctx.Err()
}
