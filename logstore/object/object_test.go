package object

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/bucket/buckettest"
	"github.com/polylog-broker/polylog/logstore/record"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// batch has two records, of which the first has size bytes.
func batch(t testing.TB, base, ts int64, size int) record.Batch {
	b := record.NewBuilder()
	b.SetBaseOffset(base)
	b.Append(ts, nil, bytes.Repeat([]byte{byte(base)}, size), nil)
	b.Append(ts-1, nil, nil, nil)
	built, err := b.Build()
	must(t, err)
	return built
}

func build(t testing.TB, shard uint64, first, next int64, batches ...record.Batch) ([]byte, Info) {
	w := NewWriter(shard, first, nil)
	for _, b := range batches {
		must(t, w.Add(b))
	}
	data, info, err := w.Finish(next)
	must(t, err)
	return data, info
}

func holding(t testing.TB, data []byte) bucket.Bucket {
	b := buckettest.NewMemory()
	must(t, b.Put(t.Context(), "o", data))
	return b
}

func TestBatchesComeBackByOffsetAndTime(t *testing.T) {
	t.Parallel()
	timeless := batch(t, 40, 900, 10)
	record.SetMaxTimestamp(timeless.Bytes(), -1)
	batches := []record.Batch{
		batch(t, 9, 100, 400<<10), batch(t, 11, 300, 400<<10), // the first begins before the object
		batch(t, 20, 200, 400<<10),
		batch(t, 22, 500, verifyStep+1),
		batch(t, 30, 400, 10), timeless,
	}
	data, info := build(t, 7, 10, 50, batches...)
	if info.Records != 12 || info.MaxTime != 900 || info.Size != int64(len(data)) {
		t.Errorf("the info is %+v", info)
	}
	if got, rest, err := ParseInfo(append(info.Append(nil), 'x')); got != info || string(rest) != "x" || err != nil {
		t.Errorf("the info comes back as %+v, %q, %v", got, rest, err)
	}
	b := holding(t, data)
	must(t, Verify(t.Context(), b, "o", info))
	x, err := ReadIndex(t.Context(), b, "o", info)
	must(t, err)
	for offset, want := range map[int64]int{0: 0, 10: 0, 12: 0, 13: 1, 21: 1, 22: 2, 24: 3, 49: 3, 50: 4} {
		if got := x.Find(offset); got != want {
			t.Errorf("offset %d is in block %d, want %d", offset, got, want)
		}
	}
	for _, c := range [][3]int64{{0, 300, 0}, {13, 300, 2}, {0, 301, 2}, {0, 900, 3}, {0, 901, 4}} {
		if got := x.FindTime(c[0], c[1]); got != int(c[2]) {
			t.Errorf("time %d from offset %d is in block %d, want %d", c[1], c[0], got, c[2])
		}
	}
	for i := range x.Blocks {
		got, err := x.ReadBlock(t.Context(), b, "o", i)
		must(t, err)
		for _, g := range got {
			if !bytes.Equal(g.Bytes(), batches[0].Bytes()) {
				t.Fatalf("block %d has another batch for offset %d", i, batches[0].BaseOffset())
			}
			batches = batches[1:]
		}
	}
	if len(batches) > 0 {
		t.Errorf("%d batches did not come back", len(batches))
	}
	data[info.Bytes-1]++
	if err := Verify(t.Context(), holding(t, data), "o", info); !errors.Is(err, ErrDamaged) {
		t.Errorf("damage in the last block: %v", err)
	}
}

func TestOtherBytesAreAnError(t *testing.T) {
	t.Parallel()
	data, info := build(t, 7, 10, 14, batch(t, 10, 100, 5), batch(t, 12, 100, 5))
	refused := func(what string, at int, data []byte, info Info) {
		if err := Verify(t.Context(), holding(t, data), "o", info); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s %d: %v", what, at, err)
		}
	}
	for i := range data {
		changed := bytes.Clone(data)
		changed[i] ^= 1
		refused("a changed byte at", i, changed, info)
		refused("an end at", i, data[:i], info)
	}
	proxyQueue, _ := build(t, 7, 10, 14, batch(t, 10, 100, 4), batch(t, 12, 100, 6))
	refused("other records in shard", 7, proxyQueue, info)
	other, otherInfo := build(t, 8, 10, 14, batch(t, 10, 100, 5), batch(t, 12, 100, 5))
	refused("the same records in shard", 8, other, info)
	otherInfo.Shard = 7
	refused("the right checksum but shard", 8, other, otherInfo)
	info.Next++
	refused("the right checksum but an end before", 15, data, info)
}

func TestWriterRefusesWhatNoReaderCouldFind(t *testing.T) {
	t.Parallel()
	w := NewWriter(1, 10, nil)
	if _, _, err := w.Finish(20); err == nil {
		t.Error("an object without batches was made")
	}
	if w.Add(batch(t, 8, 1, 1)) == nil {
		t.Error("a batch before the object was taken")
	}
	must(t, w.Add(batch(t, 12, 1, 1)))
	if w.Add(batch(t, 13, 1, 1)) == nil {
		t.Error("an overlapping batch was taken")
	}
	if _, _, err := w.Finish(12); err == nil {
		t.Error("the object ends before its batch")
	}
	w.data = make([]byte, MaxSize-10)
	if err := w.Add(batch(t, 14, 1, 1)); err != ErrFull {
		t.Errorf("a batch beyond the largest size: %v", err)
	}
}

func TestFormatStays(t *testing.T) {
	t.Parallel()
	data, info := build(t, 7, 10, 14, batch(t, 10, 100, 1))
	const want = "000000000000000e000000000000006400000000000000020000004ca05be80e" +
		"0000000000000007000000000000000a0000000100000001504c4f474f424a54" +
		"010e141c980104c80180019ac2b5f716"
	if got := hex.EncodeToString(info.Append(data[info.Bytes:])); got != want {
		t.Errorf("index, footer and info are\n%s, want\n%s", got, want)
	}
	data[len(data)-len(magic)-1]++
	info.Sum = checksum(data[info.Bytes:])
	if err := Verify(t.Context(), holding(t, data), "o", info); !errors.Is(err, ErrVersion) {
		t.Errorf("an object of the next version: %v", err)
	}
}

// FuzzReader corrects the checksums, so that the input reaches the checks behind them.
func FuzzReader(f *testing.F) {
	data, info := build(f, 7, 10, 20, batch(f, 9, 100, 5), batch(f, 12, 200, 50))
	f.Add(data, info.Append(nil))
	f.Fuzz(func(t *testing.T, data, key []byte) {
		info, _, err := ParseInfo(key)
		if err != nil || info.Size != int64(len(data)) {
			return
		}
		data = bytes.Clone(data)
		blocks, index := data[:info.Bytes], data[info.Bytes:]
		for e := index; len(e) > footerSize; e = e[entrySize:] {
			size := min(int(be.Uint32(e[24:])), len(blocks))
			be.PutUint32(e[28:], checksum(blocks[:size]))
			blocks = blocks[size:]
		}
		info.Sum = checksum(index)
		b := holding(t, data)
		if err := Verify(t.Context(), b, "o", info); err != nil {
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) {
				t.Fatal(err)
			}
			return
		}
		x, err := ReadIndex(t.Context(), b, "o", info)
		must(t, err)
		for i := range x.Blocks {
			batches, err := x.ReadBlock(t.Context(), b, "o", i)
			must(t, err)
			for _, got := range batches {
				if at := max(got.BaseOffset(), info.First); x.Find(at) != i {
					t.Fatalf("offset %d is in block %d, and the index says %d", at, i, x.Find(at))
				}
			}
		}
	})
}
