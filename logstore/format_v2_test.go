package logstore

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const formatV2Dir = "testdata/format-v2"

// makeGoldenV2 returns the files of a log with a segment of version 1, a cleaned one with a shared
// batch, and one with shared batches as they were first written.
func makeGoldenV2(t *testing.T) map[string][]byte {
	disk := vfs.NewMem()
	steady := func(o *Options) {
		o.manualCheckpoints = true
		o.salt = func() uint32 { return 0xb0a710ad }
	}
	s := openMem(t, disk, steady)
	mustCommit(t, s, CreateShard("a"), CreateShard("b"), CreateShard("c"))
	// The segment is too full to be merged with the next one.
	mustCommit(t, s, AppendBatch(2, batchOf(1, strings.Repeat("o", minSegmentBytes/4))))
	mustCommit(t, s, sharedBy(batchOf(2, "p", strings.Repeat("q", 5000), "r", "s", "t", "u", "v", "w", "x", "y"), 1, 2, 3)...)
	mustCommit(t, s, TrimBefore(1, 10), Delete(2, Range{From: 2, To: 11}), Delete(3, Range{From: 0, To: 2}, Range{From: 3, To: 10}))
	mustClose(t, s)
	s = openMem(t, disk, steady)
	if err := s.Checkpoint(); err != nil {
		t.Fatal(err)
	}
	awaitCleaning(t, s)
	mustCommit(t, s, slices.Concat(sharedBy(batchOf(3, "all"), 3, 1, 2), sharedBy(batchOf(4, "one"), 1), sharedBy(batchOf(5, "two"), 1, 2))...)
	mustClose(t, s)
	made := files(t, disk)
	delete(made, lockName)
	delete(made, reserveName)
	delete(made, cleaningReserveName)
	return made
}

func TestFormatV2IsWrittenAsEver(t *testing.T) {
	t.Parallel()
	expectGolden(t, formatV2Dir, makeGoldenV2(t))
}

func TestFormatV2IsAsTheDocumentSays(t *testing.T) {
	t.Parallel()
	files := readGolden(t, formatV2Dir)
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return !strings.HasSuffix(name, segmentSuffix) })
	expectTold(t, files, `0000000000000001-0.seg
	segment 1 generation 0 covers to 1, after entry 0, up to entry 0, 0 live
	entry 1 (unsynced 1) does create 1 as "a"; create 2 as "b"; create 3 as "c"
	entry 2 (unsynced 1) does append to 2 offsets [0,1) to time 1: 0@1 null="oooooo"..(16384)
	index of entries 1 to 2: 1 batches of shards [2], 1 offsets
0000000000000002-1.seg
	segment 2 generation 1 covers to 2, after entry 2, up to entry 4, 2 live
	entry 4 (unsynced 0) keeps append to 2 offsets [1,11) to time 2: 1@2 null="p" 3@2 null="r"; share with 3 from 0
	index of entries 3 to 4: 2 batches of shards [2 3], 20 offsets
0000000000000003-0.seg
	segment 3 generation 0 covers to 3, after entry 4, up to entry 0, 0 live
	entry 5 (unsynced 1) does append to 3 offsets [10,11) to time 3: 10@3 null="all"; share with 1 from 10; share with 2 from 11; append to 1 offsets [11,12) to time 4: 11@4 null="one"; append to 1 offsets [12,13) to time 5: 12@5 null="two"; share with 2 from 12
	index of entries 5 to 5: 6 batches of shards [1 2 3], 6 offsets
`)
}

func diskWith(t *testing.T, files map[string][]byte) *vfs.Mem {
	t.Helper()
	disk := vfs.NewMem()
	for name, b := range files {
		if err := disk.Put("d/"+name, b); err != nil {
			t.Fatal(err)
		}
	}
	return disk
}

func TestDirectoryOfVersion2OpensAndReads(t *testing.T) {
	t.Parallel()
	s := openMem(t, diskWith(t, readGolden(t, formatV2Dir)))
	defer mustClose(t, s)
	got := slices.Concat(values(t, s, 1, 10, 1<<20), values(t, s, 2, 1, 1<<20), values(t, s, 3, 2, 1<<20))
	if want := []string{"10=all", "11=one", "12=two", "1=p", "11=all", "12=two", "2=r", "10=all"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckFindsSharingInAFileOfVersion1(t *testing.T) {
	t.Parallel()
	files, name := readGolden(t, formatV2Dir), segmentName(3, 0)
	b := files[name]
	b[8] = 1
	le.PutUint32(b[60:], segment.Checksum(b[:60]))
	if r := mustCheck(t, diskWith(t, files)); r.OK() || !r.names(name) {
		t.Errorf("problems: %v", r.Problems)
	}
}

func TestSharingProposalIsLaidOutAsDrawn(t *testing.T) {
	t.Parallel()
	b := batchOf(1, "x")
	got := encodeProposal(nil, ProposalID{}, &Txn{Do: sharedBy(b, 5, 300, 2)})
	want := "\x02" + strings.Repeat("\x00", 16) + "\x00" + "\x03" + "\x01\x05\x45" + string(b.Bytes()) + "\x08\xac\x02" + "\x08\x02"
	if string(got) != want {
		t.Fatalf("got  %x\nwant %x", got, want)
	}
}
