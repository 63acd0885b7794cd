package stream

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bodyAt(offset int64) []byte { return bytes.Repeat(fmt.Append(nil, offset), 100) }

// fill creates a shard of plain and compressed batches with holes, and returns its live offsets.
func fill(t *testing.T, s *logstore.Store, r *rand.Rand, name string) (sh logstore.Shard, live []int64) {
	commit := func(op logstore.Op) logstore.Result {
		res, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{op}})
		must(t, err)
		return res
	}
	created, next := commit(logstore.CreateShard(name)), int64(0)
	sh = created.Shard(0)
	for range 30 {
		b := record.NewBuilder()
		if r.IntN(2) == 0 {
			b.SetCodec(record.LZ4)
		}
		for range 1 + r.IntN(1<<r.IntN(11)) {
			b.Append(next, nil, bodyAt(next), nil)
			live, next = append(live, next), next+1
		}
		batch, err := b.Build()
		must(t, err)
		commit(logstore.AppendBatch(sh, batch))
		hole := logstore.Range{From: r.Int64N(next)}
		hole.To = min(next, hole.From+1+r.Int64N(20))
		commit(logstore.Delete(sh, hole))
		live = slices.DeleteFunc(live, func(o int64) bool { return hole.From <= o && o < hole.To })
	}
	return sh, live
}

func TestReaderReturnsEachLiveRecordOnceInOrder(t *testing.T) {
	for _, limit := range []int64{256 << 10, 1 << 30} {
		r, memory := seed.Rand(t), budget.New(limit)
		s := openStore(t, memory)
		top, want := &topic.Topic{Shards: make([]logstore.Shard, 3)}, make([][]int64, 3)
		for i := range want {
			top.Shards[i], want[i] = fill(t, s, r, fmt.Sprint(i))
			want[i] = slices.DeleteFunc(want[i], func(o int64) bool { return o < 100*int64(i) })
		}
		reader, err := Open(t.Context(), s, top, Start{{}, {atOffset, 100}, {atTime, 200}}, Filter{})
		must(t, err)
		var holes int64
		for i, sh := range top.Shards {
			next, _ := s.Next(sh)
			holes += next - reader.offsets[i] - int64(len(want[i]))
		}
		all := readAll(t, reader, r)
		if missed := reader.TakeMissed(); missed != holes {
			t.Errorf("the reader has missed %d records, want %d", missed, holes)
		}
		for i, got := range all {
			if !slices.Equal(got, want[i]) {
				t.Errorf("partition %d: got %d offsets that differ from the %d live ones", i, len(got), len(want[i]))
			}
		}
		if reader.Rest(); memory.Stats().Used != [budget.Kinds]int64{} {
			t.Errorf("the reader has kept %v", memory.Stats().Used)
		}
	}
}

func TestAMessageThatIsRemovedAfterItWasReadAheadIsMissed(t *testing.T) {
	r := seed.Rand(t)
	s := openStore(t, budget.New(1<<30))
	sh, live := fill(t, s, r, "0")
	reader, err := Open(t.Context(), s, &topic.Topic{Shards: []logstore.Shard{sh}}, Start{{}}, Filter{})
	must(t, err)
	first := reader.offsets[0]
	for messages := []Message(nil); len(messages) == 0; {
		messages, _, err = reader.Peek(t.Context())
		must(t, err)
	}
	missed := reader.TakeMissed()
	reader.Rest()
	_, err = s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.Delete(sh, logstore.Range{From: live[0], To: live[0] + 1})}})
	must(t, err)
	got := readAll(t, reader, r)[0]
	next, _ := s.Next(sh)
	if missed += reader.TakeMissed(); missed != next-first-int64(len(got)) {
		t.Errorf("of %d records, the reader has got %d and missed %d", next-first, len(got), missed)
	}
}

// readAll returns the offsets of each partition, read in random portions with random breaks.
func readAll(t *testing.T, reader *Reader, r *rand.Rand) [][]int64 {
	got := make([][]int64, len(reader.shards))
	for {
		messages, atEnd, err := reader.Peek(t.Context())
		if must(t, err); atEnd {
			return got
		}
		n := min(len(messages), r.IntN(300))
		for _, m := range messages[:n] {
			if got[m.Partition] = append(got[m.Partition], m.Offset); !bytes.Equal(m.Record.Value, bodyAt(m.Offset)) {
				t.Fatalf("offset %d has the body %.20q", m.Offset, m.Record.Value)
			}
		}
		if reader.Advance(n); len(messages) > 0 && r.IntN(2) == 0 {
			[]func(){reader.Pause, reader.Rest}[r.IntN(2)]()
		}
	}
}
