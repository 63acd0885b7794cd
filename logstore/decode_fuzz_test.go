package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// allocated returns how many bytes of memory f asks for.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// everyTxn is one transaction of each kind and more, as seeds.
func everyTxn() []Txn {
	big := record.Empty(0, 1<<20, 5, nil)
	return []Txn{
		{},
		{Do: slices.Concat(sharedBy(batchOf(1, "a", "b"), 300, 1, 2), sharedBy(big, 1), sharedBy(big, 2, 2))},
		{Do: []Op{AppendBatch(1, batchOf(1000, "a", "b"))}},
		{Do: []Op{AppendBatch(1, batchOf(1000, "a")), AppendBatch(300, batchOf(-1, "", "c")), AppendBatch(1, big)}},
		{Do: []Op{Delete(1, Range{From: 0, To: 1}, Range{From: 5, To: 900}, Range{From: 2, To: 3}), Delete(2), TrimBefore(1, 1<<40)}},
		{Do: []Op{Put("key", []byte("value")), Put("", nil), Remove("key"), CreateShard("new"), CreateShard("newer"), DropShard(7)}},
		{If: []Condition{KeyIs("key", []byte("value")), KeyAbsent("none"), Live(1, 5), NextIs(1, -3)}, Do: []Op{Put("k", make([]byte, 300))}},
	}
}

// outcomeOf is what applying could have decided.
func outcomeOf(t *Txn) *machine.Outcome {
	var out machine.Outcome
	for i := range t.Do {
		switch t.change(i).Kind {
		case machine.OpAppend:
			out.Bases = append(out.Bases, int64(len(out.Bases))<<33)
		case machine.OpCreateShard:
			out.Shards = append(out.Shards, Shard(len(out.Shards)+300))
		}
	}
	return &out
}

// encodedEntry is the metadata and the batches of a transaction as they are in the log.
func encodedEntry(t *Txn) (meta, body []byte) {
	out := outcomeOf(t)
	meta = encodeMeta(nil, t, out)
	appends := 0
	for i := range t.Do {
		if t.change(i).Kind == machine.OpAppend {
			if !t.sharesAt(i) {
				body = appendStored(body, t.change(i).Batch, out.Bases[appends], t.sharesAt(i+1))
			}
			appends++
		}
	}
	return meta, body
}

// repairBatch makes a batch of b, as far as the bytes are enough: its length and CRC are right.
func repairBatch(b []byte) {
	if len(b) < record.HeaderSize {
		return
	}
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b[16] = 2
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
}

// repairEntry makes the batches of an entry those that its metadata tells of, so that the fuzzer
// gets past their checksums.
func repairEntry(meta, body []byte) {
	d := decoder{b: meta}
	for len(d.b) > 0 && !d.bad {
		switch machine.OpKind(d.byte()) {
		case machine.OpAppend:
			d.uvarint()
			base, size := d.uvarint(), d.uvarint()
			crc := d.b
			if d.uint32(); d.bad || size > uint64(len(body)) || size < record.HeaderSize {
				return
			}
			repairBatch(body[:size])
			record.SetBase(body, int64(base), storedEpoch(len(d.b) > 0 && machine.OpKind(d.b[0]) == machine.OpShare))
			copy(crc[:4], binary.LittleEndian.AppendUint32(nil, binary.BigEndian.Uint32(body[17:])))
			body = body[size:]
		case machine.OpDelete:
			d.uvarint()
			d.ranges()
		case machine.OpTrimBefore, machine.OpShare:
			d.uvarint()
			d.uvarint()
		case machine.OpPut:
			d.bytes(math.MaxUint32)
			d.bytes(math.MaxUint32)
		case machine.OpRemove:
			d.bytes(math.MaxUint32)
		case machine.OpCreateShard:
			d.uvarint()
			d.bytes(math.MaxUint32)
		case machine.OpDropShard:
			d.uvarint()
		}
	}
}

func FuzzDecodeEntry(f *testing.F) {
	for _, t := range everyTxn() {
		meta, body := encodedEntry(&t)
		f.Add(meta, body, false)
		f.Add(meta, body, true)
	}
	f.Fuzz(func(t *testing.T, meta, body []byte, kept bool) {
		meta, body = slices.Clone(meta), slices.Clone(body)
		repairEntry(meta, body)
		e := &segment.Entry{Seq: 5, Kind: segment.KindTxn, Pos: 64, Meta: meta, Body: body}
		if kept {
			e.Kind = segment.KindKept
		}
		n := allocated(func() { checkDecodedEntry(t, e) })
		if n > uint64(1<<20+3000*len(meta)+10*len(body)) {
			t.Fatalf("%d bytes were allocated for %d of metadata and %d of batches", n, len(meta), len(body))
		}
	})
}

// A point is taken only if it names a batch that was staged before its entry.
func FuzzDecodePoint(f *testing.F) {
	b := batchOf(3, "staged")
	raw := slices.Clone(b.Bytes())
	record.SetBase(raw, 0, sharedEpoch)
	file := slices.Concat(make([]byte, StageAlign), raw, raw)
	entryPos := uint32(StageAlign + len(raw))
	f.Add(encodeShared(encodePoint(nil, 1, 5, b, StageAlign), 2, 0))
	f.Add(encodePoint(nil, 1, 5, b, entryPos))
	f.Fuzz(func(t *testing.T, meta []byte) {
		ops, err := decodeEntry(&segment.Entry{Seq: 5, Kind: segment.KindTxn, Pos: entryPos, Meta: meta, File: bytes.NewReader(file)}, nil)
		if isStagedReadError(err) {
			t.Fatalf("it has read beyond the file: %v", err)
		}
		for _, o := range ops {
			if err == nil && o.Kind == machine.OpAppend && (o.pos != StageAlign || o.Batch.CRC() != b.CRC() || o.base < 0) {
				t.Fatalf("taken: %+v", o)
			}
		}
	})
}

// checkDecodedEntry decodes an entry from any bytes: it is refused, or everything in it is possible
// and is encoded again as it was.
func checkDecodedEntry(t *testing.T, e *segment.Entry) {
	ops, err := decodeEntry(e, nil)
	if err != nil {
		return
	}
	var out machine.Outcome
	txn := Txn{Do: make([]Op, len(ops))}
	var body []byte
	for i := range ops {
		o := &ops[i]
		txn.Do[i] = o.Op()
		if o.Shard > maxShard || o.Offset < 0 || o.base < 0 || e.Kind == segment.KindKept && o.Kind != machine.OpAppend {
			t.Fatalf("taken: %+v", o)
		}
		switch o.Kind {
		case machine.OpAppend:
			if !o.Shared {
				body = append(body, o.Batch.Bytes()...)
			}
			if int(o.pos)+o.Batch.Len() != int(e.BodyPos())+len(body) || o.base+int64(o.Batch.LastOffsetDelta()) < o.base {
				t.Fatalf("the batch at %d goes from %d to %d", o.pos, o.base, o.Batch.LastOffset())
			}
			out.Bases = append(out.Bases, o.base)
		case machine.OpCreateShard:
			out.Shards = append(out.Shards, o.Shard)
		}
	}
	if !bytes.Equal(body, e.Body) {
		t.Fatalf("the batches are %d bytes of %d", len(body), len(e.Body))
	}
	// What validate refuses was never written, and is taken all the same: replaying it does no harm.
	if _, err := txn.validate(); err != nil {
		var limit *LimitError
		var invalid *InvalidError
		if !errors.As(err, &limit) && !errors.As(err, &invalid) {
			t.Fatal(err)
		}
	}
	again := *e
	again.Meta = encodeMeta(nil, &txn, &out)
	ops2, err := decodeEntry(&again, nil)
	if err != nil {
		t.Fatalf("encoded again it is refused: %v", err)
	}
	for i := range ops2 {
		if ops2[i].Kind == machine.OpAppend {
			ops2[i].pos += uint32(len(e.Meta)) - uint32(len(again.Meta)) // varints may have been longer than needed
		}
	}
	if !reflect.DeepEqual(ops, ops2) {
		t.Fatalf("encoded again it is %+v, was %+v", ops2, ops)
	}
}

// repairProposal repairs whatever looks like a batch.
func repairProposal(b []byte) {
	for i := 0; i+record.HeaderSize <= len(b); i++ {
		n := int64(binary.BigEndian.Uint32(b[i+8:])) + 12
		if b[i+16] == 2 && n >= record.HeaderSize && n <= int64(len(b)-i) {
			repairBatch(b[i : i+int(n)])
			i += int(n) - 1
		}
	}
}

func FuzzDecodeProposal(f *testing.F) {
	for _, t := range everyTxn() {
		f.Add(encodeProposal(nil, ProposalID{Writer: 0x1122334455667788, Number: 9}, &t))
	}
	f.Add(encodeProposal(nil, ProposalID{}, &Txn{Do: []Op{Remove("k")}, Assign: []Shard{1, 300}, assignAt: -5}))
	f.Add(encodeProposal(nil, ProposalID{}, sampleRangeClaim()))
	f.Add([]byte{})
	f.Add([]byte{2, 1, 2, 3})
	f.Fuzz(func(t *testing.T, b []byte) {
		b = slices.Clone(b)
		repairProposal(b)
		before := slices.Clone(b)
		n := allocated(func() {
			id, txn, err := decodeProposal(b)
			if err != nil {
				var limit *LimitError
				var invalid *InvalidError
				known := errors.As(err, &limit) || errors.As(err, &invalid) || errors.Is(err, errBadProposal)
				if !known && (len(b) == 0 || b[0] <= ProposalVersion) {
					t.Fatalf("only a newer version may stop a node that reads the order: %v", err)
				}
				return
			}
			again := encodeProposal(nil, id, &txn)
			id2, txn2, err := decodeProposal(again)
			if err != nil || id2 != id || !reflect.DeepEqual(txn2, txn) {
				t.Fatalf("encoded again it is %v %+v, %v; was %v %+v", id2, txn2, err, id, txn)
			}
			if size, err := txn.validate(); err == nil && (size < entryOverhead || size > segment.MaxEntry) {
				t.Fatalf("an entry of %d bytes", size)
			}
		})
		if n > uint64(1<<20+3000*len(b)) {
			t.Fatalf("%d bytes were allocated for %d", n, len(b))
		}
		if !bytes.Equal(b, before) {
			t.Fatal("decoding changed the proposal")
		}
	})
}

// sampleState is a state with shards of all sorts.
func sampleState() *state {
	st := newState()
	st.Seq = 77
	var out machine.Outcome
	for _, key := range []string{"a", "b", "c", "d"} {
		st.CreateShard(st.NextShard, key)
	}
	st.Apply([]Op{
		AppendBatch(1, record.Empty(0, 99_999, 1, nil)), AppendBatch(2, batchOf(1, "x", "y", "z")), AppendBatch(4, record.Empty(0, 1<<20, 1, nil)),
		Delete(1, Range{From: 0, To: 10}, Range{From: 500, To: 90_000}, Range{From: 95_000, To: 95_001}), Delete(2, Range{From: 1, To: 2}), DropShard(3), Remove("c"),
		TrimBefore(4, 1<<19), Put("k", []byte("value")), Put("", nil),
	}, &out)
	return st
}

// memFile is a file in memory.
func memFile(t testing.TB) vfs.File {
	t.Helper()
	f, err := vfs.NewMem().Create("f")
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// checkpointBytes is the file that a state is written to.
func checkpointBytes(t testing.TB, st *state) []byte {
	t.Helper()
	f := memFile(t)
	size, err := writeCheckpoint(f, st)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, size)
	if err := segment.ReadFull(f, b, 0); err != nil {
		t.Fatal(err)
	}
	return b
}

// repairCheckpoint makes checksums, counts and hash of a checkpoint file right, as far as the bytes
// can be read.
func repairCheckpoint(b []byte) {
	if len(b) < checkpointHeaderSize {
		return
	}
	le := binary.LittleEndian
	copy(b, checkpointMagic)
	le.PutUint32(b[8:], checkpointVersion)
	st := newState()
	st.NextShard = Shard(le.Uint64(b[24:]))
	for pos := checkpointHeaderSize; pos+8 <= len(b); {
		end := pos + 8 + int(le.Uint32(b[pos:]))
		if end > len(b) {
			break
		}
		le.PutUint32(b[pos+4:], segment.Checksum(b[pos+8:end]))
		if st.readItems(b[pos+8:end]) != nil {
			break
		}
		pos = end
	}
	le.PutUint64(b[32:], uint64(st.Shards.Count))
	le.PutUint64(b[40:], uint64(st.KV.Map.Len()))
	le.PutUint64(b[48:], st.Hash())
	le.PutUint32(b[60:], segment.Checksum(b[:60]))
}

func FuzzReadCheckpoint(f *testing.F) {
	f.Add(checkpointBytes(f, newState()), true)
	f.Add(checkpointBytes(f, sampleState()), true)
	f.Add(checkpointBytes(f, sampleState()), false)
	f.Fuzz(func(t *testing.T, b []byte, repair bool) {
		b = slices.Clone(b)
		if repair {
			repairCheckpoint(b)
		}
		n := allocated(func() { checkReadCheckpoint(t, b) })
		// A shard that stands alone takes a page and a directory, and the highest number there may be a
		// table of 128 MiB.
		if n > uint64(1<<30+100_000*len(b)) {
			t.Fatalf("%d bytes were allocated for a file of %d", n, len(b))
		}
	})
}

// checkReadCheckpoint reads a checkpoint from any bytes: it is refused, or the state is one that
// can be.
func checkReadCheckpoint(t *testing.T, b []byte) {
	st, err := readCheckpoint(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		if !errors.Is(err, errBadCheckpoint) && !errors.Is(err, segment.ErrVersion) {
			t.Fatal(err)
		}
		return
	}
	st.Shards.All(func(id Shard, sh *machine.ShardState) bool {
		if sh.First < 0 || sh.Next < sh.First || sh.Live() < 0 || sh.Deleted.Contains(sh.First) || id >= st.NextShard {
			t.Fatalf("shard %d has the bounds %d to %d, %d are live", id, sh.First, sh.Next, sh.Live())
		}
		return true
	})
	again, err := readCheckpoint(bytes.NewReader(checkpointBytes(t, st)), int64(len(checkpointBytes(t, st))))
	if err != nil || again.Hash() != st.Hash() || again.Seq != st.Seq || again.NextShard != st.NextShard {
		t.Fatalf("written and read again it differs: %v", err)
	}
}

func FuzzParseNames(f *testing.F) {
	for _, name := range []string{
		segmentName(1, 0), segmentName(segment.MaxID, math.MaxUint32), checkpointName(checkpointID{0, 0}), checkpointName(checkpointID{math.MaxUint64, 7}),
		"0000000000000001-0.seg.tmp", "0000000000000001-01.seg", "000000000000000A-1.seg", "+000000000000001-1.seg", "0000000000000000-0.seg", "lock", "-.seg", ".ckpt",
	} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if id, generation, ok := parseSegmentName(name); ok {
			if segmentName(id, generation) != name || id == 0 || id > segment.MaxID {
				t.Fatalf("%q is segment %d, generation %d", name, id, generation)
			}
			if _, too := parseCheckpointName(name); too {
				t.Fatalf("%q is two things", name)
			}
		}
		if id, ok := parseCheckpointName(name); ok && checkpointName(id) != name {
			t.Fatalf("%q is checkpoint %+v", name, id)
		}
	})
}

func readCheckpointBytes(b []byte) error {
	_, err := readCheckpoint(bytes.NewReader(b), int64(len(b)))
	return err
}
