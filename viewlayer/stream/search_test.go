package stream

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/budget"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

func openStore(t *testing.T, memory *budget.Budget) *logstore.Store {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20, Memory: memory})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// The records of fill have their offset as their time.
func TestSearchInPiecesFindsEachMatchOnceInTheOrderOfTime(t *testing.T) {
	t.Parallel()
	r, memory := seed.Rand(t), budget.New(256<<10)
	s, top := openStore(t, memory), &topic.Topic{}
	var want [][2]int64 // offset and partition
	total := 0
	for part := range int64(3) {
		sh, live := fill(t, s, r, fmt.Sprint(part))
		top.Shards, total = append(top.Shards, sh), total+len(live)
		for _, offset := range slices.DeleteFunc(live, func(o int64) bool { return o%97 != 0 }) {
			want = append(want, [2]int64{offset, part})
		}
	}
	slices.SortStableFunc(want, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	for _, backward := range []bool{false, true} {
		var got [][2]int64
		left, err := Readable(s, top)
		must(t, err)
		passed := 0
		for slices.ContainsFunc(left, func(r logstore.Range) bool { return r.From < r.To }) {
			search := Search{
				Store: s, Topic: top, Left: left, Backward: backward,
				Match:  func(m *Message) bool { return m.Offset%97 == 0 && bytes.Equal(m.Record.Value, bodyAt(m.Offset)) },
				Found:  func(m *Message) { got = append(got, [2]int64{m.Offset, int64(m.Partition)}) },
				Passed: func(int) bool { passed++; return r.IntN(1000) > 0 },
			}
			must(t, search.Run(t.Context()))
		}
		if backward {
			slices.Reverse(got)
		}
		if !slices.Equal(got, want) || passed != total {
			t.Errorf("backward %v: passed %d of %d, and found\n%v, want\n%v", backward, passed, total, got, want)
		}
	}
	if used := memory.Stats().Used; used != [budget.Kinds]int64{} {
		t.Errorf("the searches have kept %v", used)
	}
}

func TestBackwardSearchReadsLittleAheadWhenMessagesBecomeLarge(t *testing.T) {
	t.Parallel()
	const large, small = 40, 64
	s := openStore(t, nil)
	created, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("s")}})
	must(t, err)
	for _, size := range append(slices.Repeat([]int{windowBytes / 2}, large), make([]int, small)...) {
		b := record.NewBuilder()
		b.Append(0, nil, make([]byte, size), nil)
		batch, err := b.Build()
		must(t, err)
		_, err = s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(created.Shard(0), batch)}})
		must(t, err)
	}
	read := 0
	search := Search{
		Store: s, Topic: &topic.Topic{Shards: []logstore.Shard{created.Shard(0)}}, Left: []logstore.Range{{To: large + small}}, Backward: true,
		Match:  func(m *Message) bool { read += len(m.Record.Value); return false },
		Passed: func(bytes int) bool { return bytes == 0 },
	}
	if must(t, search.Run(t.Context())); search.Left[0].To != large-1 || read > 6*windowBytes {
		t.Errorf("the search stands at %d, and has read %d bytes", search.Left[0].To, read)
	}
}
