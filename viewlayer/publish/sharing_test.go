package publish

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/seed"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// idleStore returns a store that lets a write batch share batches.
func idleStore(t testing.TB) *logstore.Store {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// looseTopics returns topics of one partition that are in no catalog.
func looseTopics(n int) (ts []*topic.Topic) {
	for i := range n {
		ts = append(ts, &topic.Topic{Shards: []logstore.Shard{logstore.Shard(i + 1)}})
	}
	return ts
}

func TestWhichMessagesShareABatch(t *testing.T) {
	t.Parallel()
	topics := looseTopics(4)
	for name, c := range map[string]struct {
		size     int
		to, want string // the shards of each message; shards and number of records of each batch
	}{
		"a fanout":             {10, "123 123 312", "[1 2 3]x3"},
		"two fanouts in turns": {10, "12 34 12 34", "[1 2]x2 [3 4]x2"},
		"small and changing":   {10, "1 12 23 12", "[1]x3 [2]x3 [3]x1"},
		"large and changing":   {shareBytes, "12 1 12 23", "[1 2]x1 [1]x1 [1 2]x1 [2 3]x1"},
		"a run of small ones":  {shareBytes / 2, "1 12 12 12", "[1]x2 [2]x1 [1 2]x2"},
		"a subset":             {10, "123 12", "[1 2 3]x1 [1]x1 [2]x1"},
	} {
		g := WriteBatch{Log: idleStore(t)}
		for shards := range strings.FieldsSeq(c.to) {
			var to []*topic.Topic
			for _, digit := range shards {
				to = append(to, topics[digit-'1'])
			}
			if err := g.Add(to, &message.Published{Body: make([]byte, c.size)}, 1); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, b := range g.batches.list {
			got = append(got, fmt.Sprintf("%vx%d", b.shards, b.records.Len()))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: batches %s, want %s", name, got, c.want)
		}
	}
}

func TestCopiesCountOnlyWhereTheLogCannotShare(t *testing.T) {
	t.Parallel()
	for queues, size := range map[int]int{40: 2 << 20, 30_000: shareBytes - 1} {
		to, m := looseTopics(queues), &message.Published{Body: make([]byte, size)}
		g := WriteBatch{}
		if err := g.Add(to, m, 1); !errors.As(err, new(*FullError)) {
			t.Errorf("%d copies of %d bytes: %v", queues, size, err)
		}
		g.Log = idleStore(t)
		if err := errors.Join(g.Add(to[:1], m, 1), g.Add(to, m, 1)); err != nil || g.Bytes() > 3*size {
			t.Errorf("%d bytes for %d queues take %d (%v)", size, queues, g.Bytes(), err)
		}
	}
}

func TestAMessageThatOutgrowsItsEstimateReachesNoQueue(t *testing.T) {
	t.Parallel()
	// A headers table with an array of one string, whose bytes each take six in JSON.
	sized := func(prefix string, b []byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte(prefix), uint32(len(b))), b...)
	}
	m := &message.Published{Properties: sized("\x20\x00", sized("\x01hA", sized("S", bytes.Repeat([]byte{1}, 1<<20))))}
	var g WriteBatch
	to := looseTopics(20)
	if !g.Fits(to, m) {
		t.Fatal("the estimate refuses the message already")
	}
	if err := g.Add(to, m, 1); !errors.As(err, new(*FullError)) {
		t.Fatalf("%d bytes were gathered: %v", g.Bytes(), err)
	}
	if ops, err := g.AppendOps(nil); err != nil || len(ops)+g.Len()+g.Bytes() > 0 {
		t.Errorf("%d appends and %d bytes are left (%v)", len(ops), g.Bytes(), err)
	}
	if err := g.Add(to[:1], &message.Published{}, 1); err != nil || g.batches.list[0].records.Size() > 1<<10 {
		t.Errorf("the batch of the next message has %d bytes (%v)", g.batches.list[0].records.Size(), err)
	}
}

func TestEachQueueGetsItsMessagesInOrderWhateverIsShared(t *testing.T) {
	t.Parallel()
	r, s := seed.Rand(t), newFixture(t)
	store := s.topics.Store()
	g := WriteBatch{Log: store}
	for round := range 30 {
		topics := make([]*topic.Topic, 4)
		for i := range topics {
			var err error
			topics[i], err = s.topics.Create(t.Context(), topic.Spec{Namespace: "/", Name: fmt.Sprint(round, "-", i), Partitions: 1})
			s.must(err)
		}
		want, to := map[*topic.Topic][]string{}, topics
		for i := range 50 {
			if r.IntN(2) == 0 {
				to = someOf(r, topics, r.IntN(5))
			}
			body := fmt.Sprintf("%-*d", r.IntN(shareBytes*3/2), i)
			s.must(g.Add(to, &message.Published{Body: []byte(body)}, 1))
			for _, q := range to {
				want[q] = append(want[q], body)
			}
		}
		for _, gone := range topics[:r.IntN(3)] {
			s.must(s.topics.Delete(t.Context(), gone))
			delete(want, gone)
		}
		s.must(g.Commit(t.Context(), store, logstore.Txn{}))
		g.Reset()
		for q, bodies := range want {
			chunk, err := store.Read(q.Shards[0], 0, 1<<20, nil)
			s.must(err)
			var got []string
			for _, b := range chunk.Batches {
				for it := b.Iter(nil); it.Next(); {
					got = append(got, string(it.Record().Value))
				}
			}
			if !slices.Equal(got, bodies) {
				t.Fatalf("%s has %.2q, want %.2q", q.Name, got, bodies)
			}
		}
	}
}

func someOf(r *rand.Rand, topics []*topic.Topic, n int) (some []*topic.Topic) {
	for _, i := range r.Perm(len(topics))[:n] {
		some = append(some, topics[i])
	}
	return some
}

func TestAllocSharing(t *testing.T) {
	g, to, m := WriteBatch{Log: idleStore(t)}, looseTopics(10), &message.Published{Body: make([]byte, 1024)}
	n := testing.AllocsPerRun(100, func() {
		for i := range 100 {
			if err := g.Add(to[i/25:], m, 1); err != nil {
				t.Fatal(err)
			}
		}
		g.Reset()
	})
	if n > 0 {
		t.Errorf("100 messages cost %v allocations", n)
	}
}

// BenchmarkChangingQueues stores and reads 256 messages, each for 3 of 20 queues. It shows where
// shareBytes belongs: at no size may sharing be slower than copying.
func BenchmarkChangingQueues(b *testing.B) {
	for _, size := range []int{256, 1 << 10, 4 << 10, 16 << 10} {
		for _, shares := range []*logstore.Store{nil, idleStore(b)} {
			b.Run(fmt.Sprintf("%d/shares=%v", size, shares != nil), func(b *testing.B) {
				storeAndRead(b, &WriteBatch{Log: shares}, &message.Published{Body: make([]byte, size)})
			})
		}
	}
}

func storeAndRead(b *testing.B, g *WriteBatch, m *message.Published) {
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	s, err := logstore.Open(logstore.Options{Dir: b.TempDir()})
	must(s, err)
	defer s.Close()
	topics, r := looseTopics(20), rand.New(rand.NewPCG(1, 2))
	for i := range topics {
		must(s.Commit(b.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard(fmt.Sprint(i))}}))
	}
	var buf logstore.Buffer
	next := make([]int64, len(topics))
	for b.Loop() {
		for range 256 {
			must(nil, g.Add(someOf(r, topics, 3), m, 1))
		}
		must(nil, g.Commit(b.Context(), s, logstore.Txn{}))
		g.Reset()
		for i, q := range topics {
			chunk, err := s.Read(q.Shards[0], next[i], 4<<20, &buf)
			must(nil, err)
			next[i] = chunk.Next
		}
	}
}
