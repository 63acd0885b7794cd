package logstore

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// testStager stages each proposal just before a test's order delivers it. A nil one stages nothing.
type testStager struct {
	store atomic.Pointer[Store]
	at    Place
}

func (g *testStager) attach(s *Store) error {
	if g != nil {
		g.store.Store(s)
	}
	return nil
}

func (g *testStager) before(proposal []byte) {
	if g != nil {
		g.at, _ = g.store.Load().Stage(proposal) // without a place the store copies the batches
	}
}

func (g *testStager) current() Place {
	if g == nil {
		return Place{}
	}
	return g.at
}

// handOrder is a store whose proposals a test stages and delivers by hand.
type handOrder struct {
	*sharedOrder
	t     *testing.T
	s     *Store
	at    Place
	count uint64
}

func (o *handOrder) Staged() Place { return o.at }

// openStaging opens a store with two shards, whose active segment takes staged bytes.
func openStaging(t *testing.T, disk vfs.FS, change ...func(*Options)) *handOrder {
	o := &handOrder{sharedOrder: newSharedOrder(), t: t}
	o.s = openMem(t, disk, append(change, func(options *Options) { options.Sequencer = o })...)
	t.Cleanup(func() { o.s.Close() })
	if _, err := o.s.Stage(); !errors.Is(err, ErrNotStaged) {
		t.Fatalf("staging without a segment: %v", err)
	}
	o.deliver(stagedTxn{bytes: EncodeProposal(&Txn{Do: []Op{CreateShard("a"), CreateShard("b")}})})
	o.settle()
	return o
}

type stagedTxn struct {
	bytes []byte
	at    Place
}

func proposalOf(ops ...Op) stagedTxn {
	return stagedTxn{bytes: EncodeProposal(&Txn{Do: ops, mayStage: true})}
}

func (o *handOrder) stage(ops ...Op) stagedTxn {
	o.t.Helper()
	p := proposalOf(ops...)
	at, err := o.s.Stage([]byte("head"), p.bytes)
	if err != nil || at.Pos%StageAlign != 0 {
		o.t.Fatalf("staged at %+v: %v", at, err)
	}
	p.at = Place{at.Segment, at.Pos + 4}
	return p
}

func (o *handOrder) deliver(all ...stagedTxn) {
	o.t.Helper()
	for _, p := range all {
		o.at = p.at
		o.count++
		if err := o.s.follower.deliver(o.count, p.bytes); err != nil {
			o.t.Fatal(err)
		}
	}
}

func (o *handOrder) settle() {
	o.t.Helper()
	if err := o.s.Sync(o.t.Context()); err != nil {
		o.t.Fatal(err)
	}
}

func expectValues(t *testing.T, s *Store, sh Shard, want ...string) {
	t.Helper()
	first, _, _ := s.Bounds(sh)
	if got := values(t, s, sh, first, 1<<20); !slices.Equal(got, want) {
		t.Errorf("shard %d has %q, want %q", sh, got, want)
	}
}

func timesStored(t *testing.T, disk *vfs.Mem, text string) (n int) {
	for _, content := range files(t, disk) {
		n += bytes.Count(content, []byte(text))
	}
	return n
}

const formatV3Dir = "testdata/format-v3"

// makeGoldenV3 returns a log in which two proposals are delivered in the opposite order of their
// staging, with a copied batch between them, and a third is never delivered.
func makeGoldenV3(t *testing.T) *vfs.Mem {
	disk := vfs.NewMem()
	o := openStaging(t, disk, func(o *Options) {
		o.manualCheckpoints = true
		o.salt = func() uint32 { return 0xb0a710ad }
	})
	early := o.stage(sharedBy(batchOf(1, "early"), 1, 2)...)
	o.stage(AppendBatch(1, batchOf(2, "never")))
	late := o.stage(AppendBatch(1, batchOf(3, "late")), Put("k", []byte("v")), AppendBatch(2, batchOf(4, "later")))
	o.deliver(late, proposalOf(AppendBatch(1, batchOf(5, "copied"))), early)
	o.settle()
	expectValues(t, o.s, 1, "0=late", "1=copied", "2=early")
	mustClose(t, o.s)
	return disk
}

func TestFormatV3IsWrittenAsEver(t *testing.T) {
	t.Parallel()
	made := files(t, makeGoldenV3(t))
	delete(made, lockName)
	delete(made, reserveName)
	delete(made, cleaningReserveName)
	expectGolden(t, formatV3Dir, made)
}

func TestFormatV3IsAsTheDocumentSays(t *testing.T) {
	t.Parallel()
	files := readGolden(t, formatV3Dir)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return !strings.HasSuffix(name, segmentSuffix) })
	expectTold(t, files, `0000000000000001-0.seg
	segment 1 generation 0 covers to 1, after entry 0, up to entry 0, 0 live
	entry 1 (unsynced 1) does create 1 as "a"; create 2 as "b"
	after entry 1, bytes 120 to 4197 are staged
	after entry 1, bytes 4221 to 8291 are staged
	after entry 1, bytes 8315 to 12467 are staged
	entry 2 (unsynced 1) does from position 12314 append to 1 offsets [0,1) to time 3: 0@3 null="late"; put "k" = "v"; from position 12394 append to 2 offsets [0,1) to time 4: 0@4 null="later"
	entry 3 (unsynced 2) does append to 1 offsets [1,2) to time 5: 1@5 null="copied"
	entry 4 (unsynced 3) does from position 4122 append to 1 offsets [2,3) to time 1: 2@1 null="early"; share with 2 from 1
	index of entries 1 to 4: 5 batches of shards [1 2], 5 offsets
`)
}

func TestDirectoryOfVersion3OpensAndReads(t *testing.T) {
	t.Parallel()
	for _, replayed := range []bool{false, true} {
		files := readGolden(t, formatV3Dir)
		maps.DeleteFunc(files, func(name string, _ []byte) bool { return replayed && !strings.HasSuffix(name, segmentSuffix) })
		disk := diskWith(t, files)
		if r := mustCheck(t, disk); !r.OK() || r.Format != 3 || timesStored(t, disk, "early") != 1 {
			t.Errorf("format %d, problems: %v", r.Format, r.Problems)
		}
		s := openMem(t, disk)
		expectValues(t, s, 1, "0=late", "1=copied", "2=early")
		expectValues(t, s, 2, "0=later", "1=early")
		mustClose(t, s)
	}
}

func TestCheckFindsStagedBytesInAFileOfVersion2(t *testing.T) {
	t.Parallel()
	files, name := readGolden(t, formatV3Dir), segmentName(1, 0)
	b := files[name]
	b[8] = 2
	le.PutUint32(b[60:], segment.Checksum(b[:60]))
	if r := mustCheck(t, diskWith(t, files)); r.OK() || !r.names(name) {
		t.Errorf("problems: %v", r.Problems)
	}
}

func TestAStagedBatchDoesNotRevealAnUnwrittenOneBeforeIt(t *testing.T) {
	t.Parallel()
	var f faults
	o := openStaging(t, vfs.NewFault(vfs.NewMem(), f.hook))
	staged, written := o.stage(AppendBatch(1, batchOf(1, "staged"))), make(chan struct{})
	f.set(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			<-written
		}
		return nil
	})
	o.deliver(proposalOf(AppendBatch(1, batchOf(2, "copied"))), staged)
	await(t, func() bool { applied, _ := o.s.Following(); return applied == o.count })
	_, next, _ := o.s.Bounds(1)
	close(written)
	if next != 0 {
		t.Errorf("%d records are readable before they are written", next)
	}
	o.settle()
	expectValues(t, o.s, 1, "0=copied", "1=staged")
}

func TestBytesStagedInAnEarlierSegmentAreCopiedAndTheirRoomComesBack(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	o := openStaging(t, disk, func(o *Options) { o.CleanRate = -1 })
	o.deliver(o.stage(AppendBatch(1, batchOf(1, "in place"))))
	left := o.stage(AppendBatch(1, batchOf(2, "left behind", strings.Repeat("x", minSegmentBytes/2))))
	if _, err := o.s.Stage(make([]byte, minSegmentBytes/2)); !errors.Is(err, ErrNotStaged) {
		t.Fatalf("staging more than fits: %v", err)
	}
	if _, err := o.s.Stage([]byte("fits")); !errors.Is(err, ErrNotStaged) {
		t.Fatalf("staging after a refusal: %v", err)
	}
	o.deliver(proposalOf(AppendBatch(2, batchOf(3, strings.Repeat("y", minSegmentBytes*2/5), strings.Repeat("z", minSegmentBytes/50)))), left)
	o.settle()
	await(t, func() bool {
		o.s.Checkpoint() // it only lets the cleaner begin
		o.s.cleaner.wake()
		return o.s.Stats().RewrittenSegments > 0
	})
	if got := values(t, o.s, 1, 0, 1<<20); len(got) != 3 || got[0] != "0=in place" || got[1] != "1=left behind" {
		t.Errorf("%d records are read", len(got))
	}
	mustClose(t, o.s)
	if n, r := timesStored(t, disk, "left behind"), mustCheck(t, disk); n != 1 || !r.OK() {
		t.Errorf("the batch is stored %d times; problems: %v", n, r.Problems)
	}
}

func TestALinkedSegmentIsNotWrittenAgain(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	o := openStaging(t, disk, func(o *Options) { o.CleanRate, o.CheckpointBytes = -1, 16<<10 })
	kept := o.stage(Put("k", []byte("staged and linked")))
	if err := o.s.LinkSegment(kept.at.Segment, "link"); err != nil {
		t.Fatal(err)
	}
	await(t, func() bool {
		next, _ := o.s.Next(1)
		o.deliver(proposalOf(TrimBefore(1, next), AppendBatch(1, batchOf(1, strings.Repeat("x", minSegmentBytes/8)))))
		o.settle()
		o.s.cleaner.wake()
		names, _ := disk.Links("link")
		return names == 1 || o.s.Stats().ReusedSegments > 3*maxSpares
	})
	if content, _ := disk.Contents("link"); !bytes.HasPrefix(content[kept.at.Pos:], kept.bytes) {
		t.Error("the staged bytes were overwritten")
	}
}

func TestDamageToAStagedBatchIsHealed(t *testing.T) {
	t.Parallel()
	w := newStagingProxyQueues(t, [2]*testStager{{}, {}}, scrubbing, func(o *Options) { o.SegmentBytes = 4 << 20 })
	if n := timesStored(t, w.disks[0], "second 0101"); n != 1 {
		t.Fatalf("a batch is stored %d times", n)
	}
	flipText(t, w.disks[0], "second 0101")
	flipText(t, w.disks[1], "first 0201")
	awaitScrub(t, w.stores[0])
	awaitScrub(t, w.stores[1])
	if a, b := w.stores[0].Stats().HealedFiles, w.stores[1].Stats().HealedFiles; a == 0 || b == 0 {
		t.Errorf("%d and %d files were healed", a, b)
	}
	w.expectEqualAndSound()
}

// In the golden file, the second entry holds the staged bytes of "early", and the fifth appends
// "late".
func TestARepairKeepsStagedBatchesInTheirPlaces(t *testing.T) {
	t.Parallel()
	name := segmentName(1, 0)
	for what, c := range map[string]struct {
		damage func(disk *vfs.Mem)
		want   []string
	}{
		"the file's header": {func(disk *vfs.Mem) { flipAt(t, disk, name, 20) }, []string{"0=late", "1=copied", "2=early"}},
		"the header of staged bytes": {func(disk *vfs.Mem) {
			sc := entriesOf(files(t, disk)[name])
			sc.Next() // it is sound
			flipAt(t, disk, name, int64(sc.Pos()))
		}, []string{"0=late", "1=copied", "2=early"}},
		"a transaction":  {func(disk *vfs.Mem) { corruptEntries(t, disk, name, 4) }, []string{"1=copied", "2=early"}},
		"a staged batch": {func(disk *vfs.Mem) { flipText(t, disk, "early") }, []string{"0=late", "1=copied"}},
	} {
		disk := diskWith(t, readGolden(t, formatV3Dir))
		if c.damage(disk); mustCheck(t, disk).OK() {
			t.Errorf("damage to %s is not found", what)
		}
		s := openMem(t, disk, func(o *Options) { o.Repair = true })
		expectValues(t, s, 1, c.want...)
		mustClose(t, s)
		if r := mustCheck(t, disk); !r.OK() {
			t.Errorf("after damage to %s: %v", what, r.Problems)
		}
	}
}
