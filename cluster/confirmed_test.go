package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
)

func startAskingTrio(t *testing.T) *trio {
	c := newTrio(t)
	c.start()
	for _, m := range c.nodes {
		c.await(m.name+" catches up by asking", func() bool { return m.n.awaitConfirmed(t.Context()) })
	}
	return c
}

// expectCurrentRead stops the lagging nodes from applying the log, and runs prepare, which returns
// the node that confirms a write. The first lagging node must then not catch up without it.
func (c *trio) expectCurrentRead(prepare func() (*Node, error), lagging ...*member) {
	ctx, reader := c.t.Context(), lagging[0].n.store
	for _, m := range lagging {
		// A node that reads a duplicate of its own chunk needs its sender's lock.
		r := m.n.replicated
		duplicate := roster.BeginChunk(nil, roster.KindData, m.name, m.n.Epoch(), r.incarnation)
		roster.FinishChunk(duplicate, 1)
		r.out.mu.Lock()
		if err := errors.Join(r.out.publish(duplicate), m.p.b.nc.Flush()); err != nil {
			c.t.Error(err)
		}
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		writer, err := prepare()
		if err == nil {
			_, err = writer.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put("key", []byte("new"))}})
		}
		if err == nil {
			err = logstore.ReadBarrier{Store: reader}.Await(ctx)
		}
		if value, _ := reader.Get("key"); err != nil || string(value) != "new" {
			c.t.Errorf("after a confirmed write, %s reads %q: %v", lagging[0].name, value, err)
		}
	}()
	select { // the lag ends before the stalled heartbeats are missed
	case <-read:
	case <-time.After(missAfter - beatEvery):
	}
	for _, m := range lagging {
		m.n.replicated.out.mu.Unlock()
	}
	<-read
}

func TestALaggingNodeCatchesUpWithAConfirmedWrite(t *testing.T) {
	t.Parallel()
	c := startAskingTrio(t)
	c.expectCurrentRead(func() (*Node, error) { return c.nodes[2].n, nil }, c.nodes[0], c.nodes[1])
}

func TestLaggingNodesDoNotOverlookANewMember(t *testing.T) {
	t.Parallel()
	c := startAskingTrio(t)
	old, m := c.nodes, &member{t: c, name: "n4", dir: t.TempDir(), listen: seed.FreeAddress(t)}
	c.nodes = append(c.nodes, m)
	var err error
	if m.p, err = Start(m.options()); err == nil {
		m.n, err = m.p.Open(t.Context(), logstore.Options{Dir: m.dir, SegmentBytes: smallSegments})
	}
	if err != nil {
		t.Fatal(err)
	}
	m.n.awaitClock(t.Context())
	c.expectCurrentRead(func() (*Node, error) {
		_, err := m.n.Join(t.Context(), Member{})
		return m.n, err
	}, old...)
}

func TestLaggingNodesDoNotOverlookARestartedMember(t *testing.T) {
	t.Parallel()
	c := startAskingTrio(t)
	m := c.nodes[2]
	err := m.n.Leave(t.Context())
	if err == nil {
		err = m.n.Close()
	}
	if err == nil {
		m.n, err = m.p.Open(t.Context(), logstore.Options{Dir: m.dir, SegmentBytes: smallSegments})
	}
	if err != nil {
		t.Fatal(err)
	}
	c.await("the others see that it has left", func() bool { return len(c.nodes[0].n.Live())+len(c.nodes[1].n.Live()) == 4 })
	c.expectCurrentRead(func() (*Node, error) {
		_, err := m.n.Join(t.Context(), Member{})
		return m.n, err
	}, c.nodes[0], c.nodes[1])
}
