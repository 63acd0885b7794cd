package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/polylog-broker/polylog/cluster/internal/roster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// simTrio is three simNodes that send bodies, on a clock that only runs while all of them wait.
type simTrio struct {
	t      *testing.T
	stream *simStream
	net    *simNet
	nodes  []*simNode
	first  uint64 // the stream counts as trimmed up to here

	mu        sync.Mutex
	confirmed map[string]bool
	serial    int
}

// simShard is the shard to which a simTrio writes.
const simShard = 1

// withSimTrio runs a test on three nodes. prepare may change a node before its first start.
func withSimTrio(t *testing.T, s uint64, prepare func(*simNode), test func(c *simTrio)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &simTrio{
			t: t, stream: &simStream{rand: rand.New(rand.NewPCG(s, 1)), grown: make(chan struct{})}, confirmed: map[string]bool{},
			net: &simNet{rand: rand.New(rand.NewPCG(s, 2)), nodes: map[string]map[string]func([]byte){}},
		}
		for i := range 3 {
			n := &simNode{t: t, s: c.stream, net: c.net, name: fmt.Sprintf("n%d", i+1), disk: vfs.NewMem(), chunkMax: 3 * smallBytes}
			if prepare != nil {
				prepare(n)
			}
			n.start()
			c.nodes = append(c.nodes, n)
		}
		defer c.stop()
		_, err := c.nodes[0].store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("records")}})
		must(t, err)
		test(c)
	})
}

func (c *simTrio) stop() {
	for _, n := range c.nodes {
		n.stop()
	}
}

// write commits a record that is large enough for this many bodies, under a key of its own.
func (c *simTrio) write(s *logstore.Store, bodies int) error {
	c.mu.Lock()
	c.serial++
	key := fmt.Sprint("k/", c.serial)
	c.mu.Unlock()
	size := smallBytes
	if bodies > 1 {
		size = bodies*3*smallBytes/2 + 100 // its last piece is small
	}
	value := bytes.Repeat([]byte(key), size/len(key)+1)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	build := record.NewBuilder()
	build.Append(1, nil, value, nil)
	batch, err := build.Build()
	must(c.t, err)
	_, err = s.Commit(ctx, logstore.Txn{Do: []logstore.Op{logstore.Put(key, nil), logstore.AppendBatch(simShard, batch)}})
	if err == nil {
		c.mu.Lock()
		c.confirmed[key] = true
		c.mu.Unlock()
	}
	return err
}

func (c *simTrio) length() uint64 {
	c.stream.mu.Lock()
	defer c.stream.mu.Unlock()
	return uint64(len(c.stream.messages))
}

func (c *simTrio) await(what string, ok func() bool) {
	c.t.Helper()
	(&trio{t: c.t}).await(what, ok)
}

// trim trims the stream as far as all nodes allow, and has them free their bodies.
func (c *simTrio) trim() {
	synctest.Wait()
	first := c.length()
	for _, n := range c.nodes {
		if n.bodies != nil {
			must(c.t, n.store.Sync(c.t.Context()))
			n.need = n.replicated.neededFrom(n.store.DurableSeq())
		}
		first = min(first, n.need)
	}
	c.first = max(c.first, first)
	for _, n := range c.nodes {
		if n.bodies != nil {
			n.bodies.reclaim(n.store, numbering{}, c.first)
		}
	}
}

// conclude checks that all nodes come to one state, which has everything that was confirmed.
func (c *simTrio) conclude() {
	c.t.Helper()
	for _, n := range c.nodes {
		put(c.t, n.store, "end/"+n.name, nil)
	}
	hashes := map[uint64]bool{}
	for _, n := range c.nodes {
		c.await(n.name+" has caught up", func() bool { return n.replicated.applied(n.store) == c.length() })
		_, h := n.store.Hash()
		hashes[h] = true
		for at, end, _ := n.store.Bounds(simShard); at < end; { // reading verifies each batch
			read, err := n.store.Read(simShard, at, 1<<20, nil)
			must(c.t, err)
			at = read.Next
		}
		for key := range c.confirmed {
			if !has(n.store, key) {
				c.t.Errorf("%s lacks %s, which was confirmed", n.name, key)
			}
		}
	}
	if len(hashes) != 1 {
		c.t.Errorf("the nodes have %d different states", len(hashes))
	}
}

// expectNoBodies checks that all room comes back once the replicated log has been trimmed.
func (c *simTrio) expectNoBodies() {
	c.t.Helper()
	for range 3 {
		time.Sleep(spareFor)
		put(c.t, c.nodes[0].store, "later", nil)
		c.trim()
	}
	for _, n := range c.nodes {
		if files := n.bodyFiles(""); len(files) > 0 || n.bodies.store.size() > 0 {
			c.t.Errorf("%s still has %d bytes of bodies in %d files", n.name, n.bodies.store.size(), len(files))
		}
	}
}

func (n *simNode) bodyFiles(suffix string) (paths []string) {
	names, _ := n.disk.List(bodiesFolder)
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			paths = append(paths, filepath.Join(bodiesFolder, name))
		}
	}
	return paths
}

func (n *simNode) loseBodies() {
	for _, path := range n.bodyFiles("") {
		must(n.t, n.disk.Remove(path))
	}
}

func dropsAll(subject string) func(to, subject string) bool {
	return func(_, s string) bool { return s == subject }
}

// All nodes lose power at once, again and again, while the stream and the network lose, double and
// delay messages. Bodies of earlier processes arrive late, and files are written again.
func TestConfirmedBodiesSurvivePowerFailures(t *testing.T) {
	t.Parallel()
	for _, s := range seed.Draw(1) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			seed.Tell(t, s)
			withSimTrio(t, s, nil, func(c *simTrio) { failPower(c, rand.New(rand.NewPCG(s, 3))) })
		})
	}
}

func failPower(c *simTrio, r *rand.Rand) {
	c.stream.setBad(true)
	c.net.set(true, nil)
	for range 6 {
		var writers, starts sync.WaitGroup
		for i := range 6 {
			store, bodies := c.nodes[i%3].store, 1+r.IntN(3)
			writers.Go(func() {
				for i := 0; i < 6 && c.write(store, bodies) == nil; i++ {
				}
			})
		}
		for range 3 {
			time.Sleep(time.Duration(r.IntN(20_000)) * time.Microsecond << r.IntN(7))
			c.trim()
		}
		time.Sleep(time.Duration(r.IntN(20_000)) * time.Microsecond)
		var disks []*vfs.Mem
		for _, n := range c.nodes {
			disks = append(disks, n.disk.Crash(vfs.CrashPlan{Kind: vfs.CrashKind(r.IntN(4)), Rand: r}))
		}
		c.stop()
		writers.Wait()
		for i, n := range c.nodes {
			n.disk = disks[i]
			starts.Go(n.start)
		}
		starts.Wait()
	}
	c.stream.setBad(false)
	c.net.set(false, nil)
	c.conclude()
	c.t.Logf("%d commits were confirmed", len(c.confirmed))
	c.expectNoBodies()
}

func TestABodyIsWrittenOnceOnEachNode(t *testing.T) {
	withSimTrio(t, 1, func(n *simNode) { n.segmentBytes = 4 << 20 }, func(c *simTrio) {
		const count = 50
		for i := range count {
			must(c.t, c.write(c.nodes[i%3].store, 1))
		}
		c.conclude()
		for _, n := range c.nodes {
			written := n.store.Stats().LogBytes
			for _, name := range n.bodyFiles(bodySuffix) {
				info, _ := n.disk.Stat(name)
				written += info.Size
			}
			if ratio := float64(written) / (count * smallBytes); ratio > 1.25 {
				c.t.Errorf("%s has written %.2f bytes for one", n.name, ratio)
			}
		}
	})
}

// A node that replaces its log by a copy may be all that is left of a body's majority.
func TestStagedBodiesOutliveTheLog(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		writer, holder, away := c.nodes[0], c.nodes[1], c.nodes[2]
		away.stop()
		for range 5 {
			must(c.t, c.write(writer.store, 1))
		}
		writer.stop()
		writer.loseBodies()
		writer.start()
		holder.stop()
		if len(holder.bodyFiles(linkSuffix)) == 0 {
			c.t.Fatal("nothing was staged")
		}
		names, _ := holder.disk.List("log")
		for _, name := range names {
			must(c.t, holder.disk.Remove(filepath.Join("log", name)))
		}
		holder.openBodies()
		away.start()
		holder.start()
		c.conclude()
	})
}

func TestANodeThatGetsNoBodiesFetchesThem(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		c.net.set(false, func(to, subject string) bool { return to == "n3" && subject == subjectBody })
		began := time.Now()
		for i := range 30 {
			must(c.t, c.write(c.nodes[i%2].store, 1))
		}
		c.conclude()
		if got, took := c.nodes[2].bodies.fetched.Load(), time.Since(began); got != 30 || took > 3*bodyGracePeriod {
			c.t.Errorf("n3 has fetched %d of 30 bodies in %v", got, took)
		}
	})
}

// The writer's disk is lost too, so the returning node depends on the other copy of the majority.
func TestBodiesStayForANodeThatIsAway(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		writer, holder, away := c.nodes[0], c.nodes[1], c.nodes[2]
		c.trim()
		away.stop()
		for i := range 10 {
			must(c.t, c.write(writer.store, 1+i%3))
			holder.stop()
			holder.start()
			c.trim()
		}
		writer.stop()
		writer.loseBodies()
		writer.start()
		away.start()
		c.conclude()
		c.expectNoBodies()
	})
}

func TestAnUnnamedBodyOutlastsRestartsAndTrims(t *testing.T) {
	withSimTrio(t, 1, func(n *simNode) {
		if n.name == "n1" {
			n.bodyLimit = 1 // so that the other two are the majority
		}
	}, func(c *simTrio) {
		writer, done := c.nodes[0], make(chan error)
		must(c.t, c.write(writer.store, 1))
		writer.isCut.Store(true)
		go func() { done <- c.write(writer.store, 1) }()
		for _, n := range []*simNode{c.nodes[1], c.nodes[2], c.nodes[1]} {
			time.Sleep(10 * time.Millisecond)
			n.stop()
			n.start()
			c.trim()
		}
		writer.isCut.Store(false)
		must(c.t, <-done)
		if _, inlined := writer.replicated.out.bodyCounts(); inlined > 0 {
			c.t.Error("the body went through the stream")
		}
		c.conclude()
	})
}

func TestBodiesThatAreNeverNamedAreFreed(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		writer := c.nodes[0]
		for range 100 {
			writer.isCut.Store(true)
			store := writer.store
			go c.write(store, 1) // it ends with its node
			time.Sleep(10 * time.Millisecond)
			writer.stop()
			writer.isCut.Store(false)
			writer.start()
		}
		if size := c.nodes[1].bodies.store.size(); size < 100*smallBytes {
			c.t.Fatalf("n2 has kept only %d bytes", size)
		}
		c.expectNoBodies()
	})
}

func TestADamagedBodyIsFetchedAndCounted(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		writer, ill, done := c.nodes[0], c.nodes[2], make(chan error)
		must(c.t, c.write(writer.store, 1)) // so that the next one is staged
		writer.isCut.Store(true)
		go func() { done <- c.write(writer.store, 1) }()
		time.Sleep(10 * time.Millisecond)
		ill.bodies.store.mu.Lock()
		for _, e := range ill.bodies.store.bodies {
			_, err := e.file.WriteAt([]byte("damage"), e.at+1000)
			must(c.t, err)
			ill.bodies.store.uncache(e)
		}
		ill.bodies.store.mu.Unlock()
		writer.isCut.Store(false)
		must(c.t, <-done)
		c.conclude()
		if fetched, damaged := ill.bodies.fetched.Load(), ill.bodies.damaged.Load(); fetched != 1 || damaged != 1 {
			c.t.Errorf("%d bodies were found damaged and %d fetched", damaged, fetched)
		}
	})
}

func TestWritesGoOnWhileThereIsNoRoomForBodies(t *testing.T) {
	withSimTrio(t, 1, func(n *simNode) { n.bodyLimit = 5 * smallBytes }, func(c *simTrio) {
		writer, away := c.nodes[0], c.nodes[2]
		c.trim()
		away.stop()
		for range 10 {
			must(c.t, c.write(writer.store, 1))
			c.trim()
		}
		if sent, inlined := writer.replicated.out.bodyCounts(); sent != 5 || inlined != 1 {
			c.t.Errorf("%d bodies were sent, and %d of them went through the stream", sent, inlined)
		}
		away.start()
		c.conclude()
		c.expectNoBodies()
		must(c.t, c.write(writer.store, 1))
		if sent, inlined := writer.replicated.out.bodyCounts(); sent != 6 || inlined != 1 {
			c.t.Errorf("with room again: %d sent, %d through the stream", sent, inlined)
		}
	})
}

// A node refuses writes when stuckFor grows.
func TestAWriterThatIsCutOffIsStuck(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		writer := c.nodes[0]
		writer.isCut.Store(true)
		c.net.set(false, dropsAll(subjectBody))
		go c.write(writer.store, 1) // it ends with its node
		time.Sleep(keepWait / 2)
		if waiting := writer.replicated.out.waitingBytes(); waiting < smallBytes {
			c.t.Errorf("%d bytes count as waiting", waiting)
		}
		time.Sleep(stuckAfter + keepWait)
		if stuck := writer.replicated.out.stuckFor(time.Now()); stuck < stuckAfter {
			c.t.Errorf("it counts as stuck for %v", stuck)
		}
	})
}

func TestAMissingBodyIsNeverSkipped(t *testing.T) {
	withSimTrio(t, 1, nil, func(c *simTrio) {
		late := c.nodes[2]
		c.net.set(false, func(to, _ string) bool { return to == late.name })
		before := c.length()
		must(c.t, c.write(c.nodes[0].store, 1))
		put(c.t, c.nodes[0].store, "behind it", nil)
		time.Sleep(3 * missingAfter)
		if last := late.replicated.last.Load(); last != before || has(late.store, "behind it") {
			c.t.Errorf("the node has gone on from %d to %d", before, last)
		}

		// Only a copy of a log helps if the others have applied the body and lost it.
		for _, n := range c.nodes[:2] {
			n.stop()
			n.loseBodies()
			must(c.t, n.disk.SyncDir(bodiesFolder))
		}
		late.stop()
		c.net.set(false, nil)
		c.nodes[0].start()
		late.openBodies()
		late.bodies.replicated.Store(late.replicated.replicatedLog)
		name, err := roster.ParseChunk(c.stream.messages[before])
		must(c.t, err)
		_, err = late.bodies.find(c.t.Context(), before+1, &name)
		if behind, is := errors.AsType[*BehindError](err); !is || !behind.Damaged {
			c.t.Errorf("the node does not ask for a copy: %v", err)
		}
	})
}
