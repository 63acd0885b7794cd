package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logtest"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestANodeThatReceivesButCannotWriteIsSilent(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	var hangs atomic.Bool
	back := make(chan struct{})
	answer := sync.OnceFunc(func() { close(back) })
	defer answer()
	hung := c.nodes[2]
	hung.fs = vfs.NewFault(vfs.OS, func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite && hangs.Load() {
			<-back
		}
		return nil
	})
	c.start()
	awaitVerdict := func(what string, isSilent bool) {
		for _, m := range c.nodes {
			c.await(m.name+what, func() bool { return slices.Contains(m.n.Silent(), hung.name) == isSilent })
		}
	}
	awaitVerdict(" hears the node", false)
	hangs.Store(true)
	c.nodes[0].put("unwritten", nil)
	awaitVerdict(" gives up the node", true)
	answer()
	awaitVerdict(" counts on the node again", false)
}

func TestOnlyADiskThatHoldsUpReadersForLongMakesANodeLag(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		slow vfs.OpKind
		by   time.Duration
		lags bool
	}{
		{vfs.OpSync, 100 * time.Millisecond, false},
		{vfs.OpSync, 500 * time.Millisecond, false},
		{vfs.OpWrite, 100 * time.Millisecond, false},
		{vfs.OpWrite, time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewFault(vfs.NewMem(), func(op vfs.Op) error {
				if op.Kind == c.slow {
					time.Sleep(c.by)
				}
				return nil
			})
			store, err := logstore.Open(logstore.Options{Dir: "log", FS: disk, SegmentBytes: 1 << 20, Sequencer: logtest.New()})
			must(t, err)
			defer store.Close()
			n := &Node{store: store, replicated: new(replicatedLog), ctx: t.Context()}
			go n.measureReadDelay()
			go n.every(trimEvery, func() { store.Sync(n.ctx) })
			for i := range 200 {
				_, err := store.Commit(n.ctx, logstore.Txn{Do: []logstore.Op{logstore.Put("k", nil)}, Wait: logstore.Relaxed})
				must(t, err)
				n.replicated.last.Add(1)
				time.Sleep(70 * time.Millisecond)
				if delay := n.readDelay.at(time.Now()); i >= 50 && delay >= missAfter != c.lags {
					t.Fatalf("with %v for each %v, the delay is %v", c.by, c.slow, delay)
				}
			}
		})
	}
}
