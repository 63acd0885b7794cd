package logstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// proxyQueue is a Sequencer that feeds two stores, and lets each fetch batches from the other.
type proxyQueue struct {
	WithoutPeers
	*proxyQueueOrder
	index int
}

type proxyQueueOrder struct {
	proposals [2]chan []byte
	stores    [2]atomic.Pointer[Store]
	turn      chan struct{}
	stagers   [2]*testStager
}

func (o proxyQueue) Propose(_ context.Context, p []byte) error {
	o.turn <- struct{}{}
	defer func() { <-o.turn }()
	for _, c := range o.proposals {
		c <- bytes.Clone(p)
	}
	return nil
}

func (o proxyQueue) Follow(ctx context.Context, after uint64, deliver func(uint64, []byte) error) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case p := <-o.proposals[o.index]:
			after++
			o.stagers[o.index].before(p)
			if err := deliver(after, p); err != nil {
				return err
			}
		}
	}
}

func (o proxyQueue) Attach(s *Store) error {
	o.stores[o.index].Store(s)
	return o.stagers[o.index].attach(s)
}
func (o proxyQueue) Staged() Place    { return o.stagers[o.index].current() }
func (o proxyQueue) Available() error { return nil }

func (o proxyQueue) FetchBatch(_ context.Context, sh Shard, base int64, since uint64) ([]byte, uint64, error) {
	return o.stores[1-o.index].Load().StoredBatch(sh, base, since)
}

// proxyQueues are two equal stores with two shards, which share every third batch.
type proxyQueues struct {
	t      *testing.T
	disks  [2]*vfs.Mem
	stores [2]*Store
	shards [2]Shard
}

func newProxyQueues(t *testing.T, change ...func(*Options)) *proxyQueues {
	return newStagingProxyQueues(t, [2]*testStager{}, change...)
}

func newStagingProxyQueues(t *testing.T, stagers [2]*testStager, change ...func(*Options)) *proxyQueues {
	w, order := &proxyQueues{t: t}, &proxyQueueOrder{turn: make(chan struct{}, 1), stagers: stagers}
	order.proposals = [2]chan []byte{make(chan []byte, 4096), make(chan []byte, 4096)}
	for i := range w.stores {
		w.disks[i] = vfs.NewMem()
		w.stores[i] = openMem(t, w.disks[i], append(change, func(o *Options) { o.Sequencer = proxyQueue{proxyQueueOrder: order, index: i} })...)
		t.Cleanup(func() { w.stores[i].Close() })
	}
	s := w.stores[0]
	w.shards = [2]Shard{newShard(t, s, "a"), newShard(t, s, "b")}
	for i := range 300 {
		b := batchOf(1, fmt.Sprintf("first %04d %0300d", i, 0), fmt.Sprintf("second %04d %0300d", i, 0))
		ops := []Op{AppendBatch(w.shards[0], b), ShareBatch(w.shards[1], b)}
		if i%3 != 0 {
			ops = ops[:1]
		}
		mustCommit(t, s, ops...)
	}
	w.settle()
	return w
}

func (w *proxyQueues) settle() {
	for _, s := range w.stores {
		if err := s.CatchUp(context.Background()); err != nil {
			w.t.Fatal(err)
		}
	}
}

// expectEqualAndSound reads both stores, closes them and checks their files.
func (w *proxyQueues) expectEqualAndSound() {
	w.t.Helper()
	for _, sh := range w.shards {
		first, _, _ := w.stores[0].Bounds(sh)
		a, b := values(w.t, w.stores[0], sh, first, 1<<20), values(w.t, w.stores[1], sh, first, 1<<20)
		if len(a) == 0 || !slices.Equal(a, b) {
			w.t.Fatalf("shard %d has %d records on one store and %d others on the second", sh, len(a), len(b))
		}
	}
	for i, s := range w.stores {
		mustClose(w.t, s)
		if r, err := Check(context.Background(), w.disks[i], "d", nil); err != nil || !r.OK() {
			w.t.Fatalf("store %d: %v, %+v", i, err, r)
		}
	}
}

// flipText damages the first byte of a text in the segment that holds it.
func flipText(t *testing.T, m *vfs.Mem, text string) {
	t.Helper()
	names, _ := m.List("d")
	for _, name := range names {
		content, _ := m.Contents("d/" + name)
		if at := bytes.Index(content, []byte(text)); at >= 0 && isLogFile(name) {
			flipAt(t, m, name, int64(at))
			return
		}
	}
	t.Fatalf("no file has %q", text)
}

func flipAt(t *testing.T, m *vfs.Mem, name string, at int64) {
	t.Helper()
	if err := m.Corrupt("d/"+name, at, 0x10); err != nil {
		t.Fatal(err)
	}
}

func scrubbing(o *Options) { o.ScrubRate, o.scrubPause = 1<<40, time.Millisecond }

// awaitScrub waits for a pass that has begun after the call, and for the healing of what it found.
func awaitScrub(t *testing.T, s *Store) {
	t.Helper()
	passes := s.Stats().ScrubPasses
	await(t, func() bool { st := s.Stats(); return st.ScrubPasses > passes+1 && st.DamagedFiles == 0 })
	awaitCleaning(t, s) // the cleaner counts a file as healed after it has ceased to be damaged
}

func TestAReadGetsDamagedRecordsFromAnotherStore(t *testing.T) {
	t.Parallel()
	w := newProxyQueues(t)
	mustCommit(t, w.stores[0], Delete(w.shards[0], Range{From: 60, To: 63})) // the first shard of a shared batch, and half a batch
	w.settle()
	for _, text := range []string{"first 0030", "second 0031", "first 0100", "first 0299"} {
		flipText(t, w.disks[0], text)
	}
	flipText(t, w.disks[1], "first 0032") // both are damaged, in different batches
	w.expectEqualAndSound()
}

func TestTheScrubHealsAFlippedByteAnywhere(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	w := newProxyQueues(t, scrubbing)
	for round := range 40 {
		s, disk := w.stores[round%2], w.disks[round%2]
		mustCommit(t, s, AppendBatch(w.shards[0], batchOf(1, "more")), Delete(w.shards[0], Range{From: int64(7 * round), To: int64(7*round + 1)}))
		w.settle()
		snapshot, err := s.Snapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f := snapshot.Files[r.IntN(len(snapshot.Files))]
		at := r.Int64N(f.Size)
		if edge := r.Int64N(min(f.Size, 300)); round%4 < 2 { // the header, or the index
			at = []int64{edge, f.Size - 1 - edge}[r.IntN(2)]
		}
		disk.Corrupt("d/"+f.Name, at, 1<<r.IntN(8)) // cleaning may have replaced the file
		snapshot.Close()
		awaitScrub(t, s)
	}
	if healed := w.stores[0].Stats().HealedFiles + w.stores[1].Stats().HealedFiles; healed < 20 {
		t.Errorf("%d files were healed", healed)
	}
	w.expectEqualAndSound()
}

func TestDamageOnAllStoresIsReportedUntilOneIsSound(t *testing.T) {
	t.Parallel()
	w := newProxyQueues(t)
	flipText(t, w.disks[0], "first 0001")
	flipText(t, w.disks[1], "first 0001")
	s := w.stores[0]
	if _, err := s.Read(w.shards[0], 2, 1<<20, nil); !errors.As(err, new(*CorruptError)) || s.Damage() == nil {
		t.Fatalf("the read gave %v, and the store tells of %v", err, s.Damage())
	}
	flipText(t, w.disks[1], "virst 0001")
	await(t, func() bool { return s.Damage() == nil && w.stores[1].Stats().DamagedFiles == 0 })
	w.expectEqualAndSound()
}

func TestASingleStoreReportsDamageUntilItsRecordsAreDeleted(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	s := openMem(t, m, scrubbing)
	defer mustClose(t, s)
	sh := newShard(t, s, "q")
	for i := range 200 {
		mustCommit(t, s, AppendBatch(sh, batchOf(1, fmt.Sprintf("message %04d %01000d", i, 0))))
	}
	flipText(t, m, "message 0010")
	await(t, func() bool { return s.Damage() != nil })
	if c, err := s.Read(sh, 0, 1<<20, nil); err != nil || len(c.Batches) != 10 || c.Next != 10 {
		t.Fatalf("before the damage a read gave %d batches up to %d: %v", len(c.Batches), c.Next, err)
	}
	if _, err := s.Read(sh, 10, 1<<20, nil); !errors.As(err, new(*CorruptError)) {
		t.Fatalf("at the damage a read gave %v", err)
	}
	mustCommit(t, s, Delete(sh, Range{From: 10, To: 11}))
	await(t, func() bool { return s.Damage() == nil })
	if got := values(t, s, sh, 0, 1<<20); len(got) != 199 {
		t.Errorf("%d records are left", len(got))
	}
}

func TestTheScrubFindsAMissingSegment(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	s := openMem(t, m)
	fill(t, s, newShard(t, s, "q"), 300, 1)
	if err := s.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, s)
	if err := m.Remove("d/" + segmentName(2, 0)); err != nil {
		t.Fatal(err)
	}
	s = openMem(t, m, scrubbing)
	defer mustClose(t, s)
	await(t, func() bool { return s.Damage() != nil })
}

func TestABadSectorIsHealed(t *testing.T) {
	t.Parallel()
	var f faults
	first := true
	w := newProxyQueues(t, func(o *Options) {
		if first {
			o.FS, first = vfs.NewFault(o.FS, f.hook), false
		}
	})
	f.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && strings.HasSuffix(op.Name, segmentName(1, 0)) && op.Offset <= 5000 && 5000 < op.Offset+op.Size {
			return syscall.EIO
		}
		return nil
	})
	w.expectEqualAndSound()
}

func TestACopyOfADamagedStoreIsRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "first 0100", "first 0299"} { // sound, sealed, open
		w := newProxyQueues(t)
		if text != "" {
			flipText(t, w.disks[0], text)
		}
		snapshot, err := w.stores[0].Snapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()
		r, err := Restore(vfs.NewMem(), "d")
		if err != nil {
			t.Fatal(err)
		}
		for i, f := range snapshot.Files {
			content := make([]byte, f.Size)
			_, readErr := snapshot.ReadAt(i, content, 0)
			file, createErr := r.Create(f.Name, f.Size)
			if _, err := r.WriteAt(file, content, 0); errors.Join(readErr, createErr, err) != nil {
				t.Fatal(readErr, createErr, err)
			}
		}
		damage, is := errors.AsType[*CorruptError](r.Verify(t.Context()))
		if is != (text != "") {
			t.Fatalf("with damage at %q, verifying gave %v", text, damage)
		}
		if is {
			w.stores[0].Suspect(damage.File)
			await(t, func() bool { return w.stores[0].Stats().HealedFiles == 1 })
		}
		w.expectEqualAndSound()
	}
}
