package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/e2e/sim"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// trio is three nodes in this process, on loopback.
type trio struct {
	t      testing.TB
	seeds  []string
	nodes  []*member
	bodies bool
	stalls *stallWatch // nil until the first put

	// goneAfter is long unless a test waits for it. A node that a stall of the machine has expired
	// stays so, because only the gateway joins again.
	goneAfter time.Duration

	eraseAfter time.Duration
}

type member struct {
	t    *trio
	i    int
	name string
	dir  string
	p    *Peer
	n    *Node

	scoutLimit time.Duration
	listen     string // of a node that is no seed
	fs         vfs.FS // of its log; nil: the real one
}

func newTrio(t testing.TB) *trio {
	c := &trio{t: t, goneAfter: time.Minute}
	for i := range 3 {
		c.seeds = append(c.seeds, seed.FreeAddress(t))
		c.nodes = append(c.nodes, &member{t: c, i: i, name: fmt.Sprintf("n%d", i+1), dir: t.TempDir()})
	}
	t.Cleanup(func() {
		var wg sync.WaitGroup
		for _, m := range c.nodes {
			wg.Go(m.stop)
		}
		wg.Wait()
	})
	return c
}

func (m *member) options() Options {
	listen := m.listen
	if listen == "" {
		listen = m.t.seeds[m.i]
	}
	return Options{
		Name: "test", Node: m.name, Dir: m.dir, Listen: listen, Seeds: m.t.seeds, Secret: "secret", scoutLimit: m.scoutLimit, GoneAfter: m.t.goneAfter,
		Bodies: m.t.bodies,
		Logger: seed.Logger(func(f string, a ...any) { m.t.t.Logf(m.name+": "+f, a...) }),
	}
}

func (m *member) start(ctx context.Context) error {
	var err error
	if m.p, err = Start(m.options()); err != nil {
		return err
	}
	return m.join(ctx)
}

func (m *member) join(ctx context.Context) (err error) {
	if m.n, err = m.p.Open(ctx, logstore.Options{Dir: m.dir, FS: m.fs, SegmentBytes: smallSegments, EraseAfter: m.t.eraseAfter}); err != nil {
		return err
	}
	_, err = m.n.Join(ctx, Member{})
	return err
}

func (m *member) stop() {
	if m.n != nil {
		if err := m.n.Close(); err != nil {
			m.t.t.Errorf("closing %s: %v", m.name, err)
		}
		m.n = nil
	}
	if m.p != nil {
		m.p.Close()
		m.p = nil
	}
}

func (c *trio) start() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range c.nodes {
		wg.Go(func() {
			if err := m.start(ctx); err != nil {
				c.t.Errorf("starting %s: %v", m.name, err)
			}
		})
	}
	wg.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// startWithBodies starts nodes that send bodies, and waits until they do.
func (c *trio) startWithBodies() {
	c.bodies = true
	c.start()
	for _, m := range c.nodes {
		c.await(m.name+" sends bodies", func() bool {
			out := m.n.replicated.out
			out.mu.Lock()
			defer out.mu.Unlock()
			return out.bodies.copies != nil
		})
	}
}

func (c *trio) await(what string, ok func() bool) {
	c.t.Helper()
	seed.Await(c.t, what, ok)
}

func (c *trio) equal() {
	c.t.Helper()
	var h [3]uint64
	var seq [3]uint64
	c.await("equal state on all nodes", func() bool {
		for i, m := range c.nodes {
			seq[i], h[i] = m.n.store.Hash()
		}
		return h[0] == h[1] && h[1] == h[2]
	})
}

func TestThreeNodesAreOne(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	began := time.Now()
	c.start()
	t.Logf("started in %v", time.Since(began))
	ctx := context.Background()
	var wg sync.WaitGroup
	for _, m := range c.nodes {
		wg.Go(func() {
			for i := range 300 {
				if _, err := m.n.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(fmt.Sprintf("%s/%d", m.name, i), []byte("v"))}}); err != nil {
					t.Error(err)
				}
			}
			// A counter that all raise.
			for range 30 {
				for {
					raw, ok := m.n.store.Get("counter")
					is := logstore.KeyAbsent("counter")
					k := 0
					if ok {
						is = logstore.KeyIs("counter", raw)
						fmt.Sscan(string(raw), &k)
					}
					_, err := m.n.store.Commit(ctx, logstore.Txn{If: []logstore.Condition{is}, Do: []logstore.Op{logstore.Put("counter", fmt.Append(nil, k+1))}})
					if err == nil {
						break
					}
					if !errors.Is(err, logstore.ErrConflict) {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	wg.Wait()
	t.Logf("done after %v", time.Since(began))
	c.equal()
	for _, m := range c.nodes {
		if v, _ := m.n.store.Get("counter"); string(v) != "90" {
			t.Errorf("%s: counter is %s", m.name, v)
		}
		if st := m.n.Status(ctx); st.Members[0].LogFormat != 5 || len(st.Members[0].Serves) > 0 {
			t.Errorf("%s: status is %+v", m.name, st)
		}
	}
}

func TestANodeThatWasAwayFetchesBodiesAndAllRoomComesBack(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	c.startWithBodies()
	writer, away := c.nodes[0].n, c.nodes[2]
	writeBytes(t, writer, 2*chunkMax)
	c.equal()
	away.stop()
	c.await("a body is kept by two nodes", func() bool { // a busy machine may be too slow for one
		before := writer.Stats()
		writeBytes(t, writer, 2*smallBytes)
		after := writer.Stats()
		return after.BodiesSent-after.BodiesInlined > before.BodiesSent-before.BodiesInlined
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, away.start(ctx))
	c.equal()
	if f := away.n.Stats(); f.BodiesFetched == 0 || f.BodiesDamaged > 0 {
		t.Errorf("the node has caught up without fetching: %+v", f)
	}
	c.await("all bodies are freed", func() bool {
		writer.store.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put("later", nil)}}) // it is repeated
		return !slices.ContainsFunc(c.nodes, func(m *member) bool { return m.n.bodyBytes() > 0 })
	})
}

func TestANodeWithoutALogBeginsWithACopy(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	ctx := context.Background()
	c.start()
	for i := range 2000 {
		c.nodes[i%2].put(fmt.Sprint("k", i%100), make([]byte, 500))
	}
	away := c.nodes[2]
	away.stop()
	if err := os.RemoveAll(away.dir); err != nil {
		t.Fatal(err)
	}
	c.nodes[0].put("while away", nil)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := away.start(ctx); err != nil {
		t.Fatal(err)
	}
	c.equal()
	away.put("back", nil)
	c.equal()
	c.await("the lost disk's server is removed", func() bool {
		n := 0
		c.nodes[0].n.store.Scan(roster.ServerPrefix, func(string, []byte) bool { n++; return true })
		return n == 0
	})
	c.await("all copies are up to date", func() bool {
		st := c.nodes[0].n.Status(ctx)
		return st.Order.Error == "" && len(st.Order.Behind) == 0
	})
}

// TestADamagedCopyOfTheOrderIsNotPassedOver damages the copy of the stream that a node has to read
// from its beginning: it must come to the others' state all the same.
func TestADamagedCopyOfTheOrderIsNotPassedOver(t *testing.T) {
	t.Parallel()
	sim.Test(t)
	c := newTrio(t)
	ctx := context.Background()
	c.start()
	random := make([]byte, 64<<10) // what compresses is healed by the server from what it has compressed
	for i := range 100 {
		rand.Read(random) // crypto/rand does not fail
		c.nodes[i%3].put(fmt.Sprint("k", i), random)
	}
	c.equal()
	ill := c.nodes[2]
	ill.stop()
	blocks, err := filepath.Glob(filepath.Join(ill.dir, "order", "jetstream", "*", "streams", "*", "msgs", "*.blk"))
	if err != nil || len(blocks) == 0 {
		t.Fatalf("no blocks of the stream are found: %v", err)
	}
	f, err := os.OpenFile(blocks[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("damaged damaged damaged"), 300<<10); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	names, err := filepath.Glob(filepath.Join(ill.dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names { // the log is lost, the copy of the replicated log is there
		if filepath.Base(name) != "order" {
			if err := os.RemoveAll(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := ill.start(ctx); err != nil {
		t.Fatal(err)
	}
	c.equal()
}
