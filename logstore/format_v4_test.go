package logstore

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	formatV4Dir = "testdata/format-v4"
	goldenPack  = "id/packs/7/1-A"
)

// makeGoldenV4 returns the files of a log with remote references, and their pack under the name "pack".
func makeGoldenV4(t *testing.T) map[string][]byte {
	p := pack{batches: []*packedBatch{
		{shard: 1, batch: batchOf(1, strings.Repeat("a", 100), "b")},
		{shard: 1, batch: batchOf(2, strings.Repeat("c", 100))},
		{shard: 2, batch: batchOf(3, strings.Repeat("d", 100))},
	}}
	data, _ := p.layOut(goldenPack)
	disk := vfs.NewMem()
	s := openMem(t, disk, onlyOwnCheckpoints, func(o *Options) { o.salt = func() uint32 { return 0xb0a710ad } })
	ops := []Op{AppendBatch(1, batchOf(0, "local"))}
	for _, b := range p.batches {
		ops = append(ops, AppendBatch(b.shard, b.batch.RemoteRef(b.ref)))
	}
	mustCommit(t, s, CreateShard("a"), CreateShard("b"))
	_, err := s.commit(t.Context(), Txn{Do: append(ops, ShareBatch(1, machine.ChangeOf(&ops[3]).Batch))})
	succeed(t, err)
	mustClose(t, s)
	made := files(t, disk)
	maps.DeleteFunc(made, func(name string, _ []byte) bool { return !strings.Contains(name, ".") })
	made["pack"] = data
	return made
}

func TestFormatV4IsWrittenAsEver(t *testing.T) {
	t.Parallel()
	expectGolden(t, formatV4Dir, makeGoldenV4(t))
}

func TestFormatV4IsAsTheDocumentSays(t *testing.T) {
	t.Parallel()
	files := readGolden(t, formatV4Dir)
	delete(files, "pack")
	expectTold(t, files, `0000000000000001-0.seg
	segment 1 generation 0 covers to 1, after entry 0, up to entry 0, 0 live
	entry 1 (unsynced 1) does create 1 as "a"; create 2 as "b"
	index of entries 1 to 1: 0 batches of shards [], 0 offsets
0000000000000002-0.ckpt
	state after entry 2, next shard 3
	shard 1 from 0 to 5, digest 0da8eda15ebec26e, live [0 5]
	shard 2 from 0 to 1, digest fae4c17549374324, live [0 1]
	key "a" = "\x00\x00\x00\x00\x00\x00\x00\x01"
	key "b" = "\x00\x00\x00\x00\x00\x00\x00\x02"
	key "manifest/p/\x00\x00\x00\x00\x00\x00\x00\x01id/packs/7/" = "\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x05"
	key "manifest/p/\x00\x00\x00\x00\x00\x00\x00\x02id/packs/7/" = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01"
0000000000000002-0.seg
	segment 2 generation 0 covers to 2, after entry 1, up to entry 0, 0 live
	entry 2 (unsynced 1) does append to 1 offsets [0,1) to time 0: 0@0 null="local"; append to 1 offsets [1,3) to time 1: 2 records, codec 7: batch 0 in bytes [0,348) of id/packs/7/1-A, 178 bytes with CRC cf50760b, 101 of values; append to 1 offsets [3,4) to time 2: 1 records, codec 7: batch 1 in bytes [0,348) of id/packs/7/1-A, 170 bytes with CRC ce4583dc, 100 of values; append to 2 offsets [0,1) to time 3: 1 records, codec 7: batch 0 in bytes [348,518) of id/packs/7/1-A, 170 bytes with CRC 4a52c82f, 100 of values; share with 1 from 4
	index of entries 2 to 2: 5 batches of shards [1 2], 6 offsets
`)
}

func TestDirectoryOfVersion4OpensAndReads(t *testing.T) {
	t.Parallel()
	files, b := readGolden(t, formatV4Dir), buckettest.NewMemory()
	succeed(t, b.Put(t.Context(), goldenPack, files["pack"]))
	s := openMem(t, diskWith(t, files), func(o *Options) { o.Bucket = b })
	defer mustClose(t, s)
	got := slices.Concat(values(t, s, 1, 0, 1<<20), values(t, s, 2, 0, 1<<20))
	a, c, d := strings.Repeat("a", 100), strings.Repeat("c", 100), strings.Repeat("d", 100)
	if want := []string{"0=local", "1=" + a, "2=b", "3=" + c, "4=" + d, "0=" + d}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCheckFindsARemoteRefInAFileOfVersion3(t *testing.T) {
	t.Parallel()
	files, name := readGolden(t, formatV4Dir), segmentName(2, 0)
	if r := mustCheck(t, diskWith(t, files)); !r.OK() {
		t.Fatalf("problems: %v", r.Problems)
	}
	b := files[name]
	b[8] = 3
	le.PutUint32(b[60:], segment.Checksum(b[:60]))
	if r := mustCheck(t, diskWith(t, files)); r.OK() || !r.names(name) {
		t.Errorf("problems: %v", r.Problems)
	}
}

// An older node stops at an unknown version. It would skip a known one with an unknown codec.
func TestOnlyAProposalOfVersion3HasRemoteRefs(t *testing.T) {
	t.Parallel()
	b := &packedBatch{batch: batchOf(1, "x")}
	(&pack{batches: []*packedBatch{b}}).layOut(goldenPack)
	proposal := encodeProposal(nil, ProposalID{}, &Txn{Do: ops(AppendBatch(1, b.batch.RemoteRef(b.ref)))})
	if _, txn, err := decodeProposal(proposal); VersionOf(proposal) != 3 || err != nil || txn.change(0).Batch.Ref() != b.ref {
		t.Fatalf("version %d: %v", VersionOf(proposal), err)
	}
	proposal[0] = 2
	if _, _, err := decodeProposal(proposal); !errors.Is(err, errBadProposal) {
		t.Errorf("a stub in version 2: %v", err)
	}
}
