package partition

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sample returns a shard of five batches with two records each: plain, control, compressed,
// compressed, plain. A record's value is its offset.
func sample(t *testing.T) (*logstore.Store, logstore.Shard) {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	res, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("s")}})
	must(t, err)
	for i, codec := range []record.Codec{record.None, record.None, record.LZ4, record.LZ4, record.None} {
		b := record.NewBuilder()
		b.SetCodec(codec)
		b.SetControl(i == 1)
		b.Append(1, nil, fmt.Append(nil, 2*i), nil)
		b.Append(1, nil, fmt.Append(nil, 2*i+1), nil)
		batch, err := b.Build()
		must(t, err)
		_, err = s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(res.Shard(0), batch)}})
		must(t, err)
	}
	return s, res.Shard(0)
}

func TestReaderReturnsOnlyMessages(t *testing.T) {
	s, sh := sample(t)
	for _, c := range []struct {
		from          int64
		mayDecompress bool
		want          []string
		resume        int64
	}{
		{1, true, []string{"1", "4", "5", "6", "7", "8", "9"}, 10},
		{0, false, []string{"0", "1"}, 4},
		{5, false, nil, 5},
		{10, true, nil, 10},
	} {
		r := Reader{KeepBatches: true}
		more, err := r.Load(s, sh, c.from, 1<<20)
		must(t, err)
		var records []record.Record
		for r.NextBatch(c.mayDecompress) {
			for r.Next() {
				records = append(records, r.Record())
			}
		}
		must(t, r.Err())
		var got []string
		for _, rec := range records {
			got = append(got, string(rec.Value))
		}
		if !slices.Equal(got, c.want) || r.Resume() != c.resume || more != (c.from < 10) {
			t.Errorf("%+v: got %v, resume at %d, more %v", c, got, r.Resume(), more)
		}
	}
}

func TestOnlyLoadAtReportsTrimmedOffsets(t *testing.T) {
	s, sh := sample(t)
	_, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.TrimBefore(sh, 8)}})
	must(t, err)
	var r Reader
	if err := r.LoadAt(s, sh, 0, 1); !errors.As(err, new(*logstore.OffsetRangeError)) {
		t.Errorf("LoadAt returned %v", err)
	}
	if _, err := r.Load(s, sh, 0, 1); err != nil || !r.NextBatch(true) || !r.Next() || r.Offset() != 8 {
		t.Errorf("Load returned %v and offset %d, want offset 8", err, r.Offset())
	}
}

func offsetsOf(r *Reader) (offsets []int64) {
	for r.Next() {
		offsets = append(offsets, r.Offset())
	}
	return offsets
}

// Every protocol but Kafka's fetch delivers through a Reader.
func TestReaderSkipsDeletedRecordsWithoutCompressing(t *testing.T) {
	s, sh := sample(t)
	stored, err := s.Read(sh, 4, 1, nil)
	must(t, err)
	_, err = s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, logstore.Range{From: 5, To: 7}, logstore.Range{From: 9, To: 10})}})
	must(t, err)
	var r Reader
	_, err = r.Load(s, sh, 4, 1<<20)
	must(t, err)
	if r.pending[0].CRC() != stored.Batches[0].CRC() {
		t.Error("the batch that has lost a record was compressed again")
	}
	var got []int64
	for r.NextBatch(true) {
		got = append(got, offsetsOf(&r)...)
	}
	if want := []int64{4, 7, 8}; !slices.Equal(got, want) || r.Err() != nil {
		t.Errorf("got %v, want %v (%v)", got, want, r.Err())
	}
}

func TestReaderRevisitsOnlyItsCurrentBatch(t *testing.T) {
	s, sh := sample(t)
	_, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, logstore.Range{From: 6, To: 7})}})
	must(t, err)
	r := Reader{Before: 8}
	_, err = r.Load(s, sh, 7, 1<<20)
	must(t, err)
	if r.Revisit(sh, logstore.Range{From: 7, To: 8}) {
		t.Error("a batch that has not begun is revisited")
	}
	if !r.NextBatch(true) || r.Resume() != 8 || r.NextBatch(true) {
		t.Fatalf("the piece ends at %d, want 8", r.Resume())
	}
	for range 2 {
		if !r.Revisit(sh, logstore.Range{From: 6, To: 8}) || !slices.Equal(offsetsOf(&r), []int64{7}) {
			t.Error("the batch does not give its live record")
		}
	}
	if r.Revisit(sh, logstore.Range{From: 5, To: 7}) || r.Revisit(sh, logstore.Range{From: 7, To: 9}) || r.Revisit(sh+1, logstore.Range{From: 7, To: 8}) {
		t.Error("offsets of another batch are revisited")
	}
}

func TestBatchesThatArePassedOnHaveNoDeletedRecord(t *testing.T) {
	s, sh := sample(t)
	_, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, logstore.Range{From: 5, To: 7})}})
	must(t, err)
	r := Reader{PassesBatches: true}
	_, err = r.Load(s, sh, 0, 1<<20)
	must(t, err)
	batches, end := r.Batches()
	var offsets []int64
	for _, b := range batches {
		for it := b.Iter(new(record.Scratch)); it.Next(); {
			offsets = append(offsets, it.Offset())
		}
	}
	if !slices.Equal(offsets, []int64{0, 1, 4, 7, 8, 9}) || end != 10 {
		t.Errorf("the batches have the offsets %v, and end at %d", offsets, end)
	}
}
