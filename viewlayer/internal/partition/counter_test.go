package partition

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// marked is a partition with transactions, and what is known of its offsets.
type marked struct {
	t         *testing.T
	s         *logstore.Store
	sh        logstore.Shard
	isMessage []bool
}

func newMarked(t *testing.T) *marked {
	s, err := logstore.Open(logstore.Options{Dir: "log", FS: vfs.NewMem(), SegmentBytes: 1 << 20})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	res, err := s.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.CreateShard("s")}})
	must(t, err)
	return &marked{t: t, s: s, sh: res.Shard(0)}
}

func (m *marked) commit(ops ...logstore.Op) {
	_, err := m.s.Commit(m.t.Context(), logstore.Txn{Do: ops})
	must(m.t, err)
}

// transact appends a transaction with its marker.
func (m *marked) transact(records, bytes int, commit bool) {
	build := func(records, bytes int, control bool) record.Batch {
		b := record.NewBuilder()
		b.SetProducer(1, 0, 0)
		b.SetTransactional(true)
		b.SetControl(control)
		for range records {
			b.Append(1, nil, make([]byte, bytes), nil)
			m.isMessage = append(m.isMessage, commit && !control)
		}
		batch, err := b.Build()
		must(m.t, err)
		return batch
	}
	from := int64(len(m.isMessage))
	ops := []logstore.Op{logstore.AppendBatch(m.sh, build(records, bytes, false))}
	if !commit {
		ops = append(ops, Abort(m.sh, 1, logstore.Range{From: from, To: from + int64(records)}, 0))
	}
	m.commit(AppendMarker(m.s, ops, m.sh, build(1, 6, true))...)
}

func (m *marked) expect(c *Counter, from int64, reach Reach) {
	m.t.Helper()
	var want int64
	for _, is := range m.isMessage[from:] {
		if is {
			want++
		}
	}
	if got, err := c.Between(m.s, m.sh, from, math.MaxInt64, reach); err != nil || got != want {
		m.t.Fatalf("%d messages from offset %d of %d (%v), want %d", got, from, len(m.isMessage), err, want)
	}
}

func TestCounterFollowsAppendsDeletionsAndItsPosition(t *testing.T) {
	t.Parallel()
	m, c, r := newMarked(t), new(Counter), rand.New(rand.NewPCG(1, 2))
	var at int64
	for range 1500 {
		switch next, step := int64(len(m.isMessage)), r.IntN(100); {
		case step < 50 || next == 0:
			m.transact(1+r.IntN(4), r.IntN(8000), r.IntN(4) > 0)
		case step < 80:
			at = min(at+r.Int64N(6), next)
		case step < 96: // as compaction does
			offset := r.Int64N(next)
			m.commit(logstore.Delete(m.sh, logstore.Range{From: offset, To: offset + 1}))
			m.isMessage[offset] = false
		case step < 98: // as retention does
			first := min(at/2+r.Int64N(20), next)
			m.commit(logstore.TrimBefore(m.sh, first))
			clear(m.isMessage[:first])
		default: // as a move does
			at = max(at-r.Int64N(50), 0)
		}
		m.expect(c, at, Whole)
	}
	m.commit(logstore.DropShard(m.sh))
	if c.Prune(m.s); len(c.shards) > 0 {
		t.Error("a deleted partition is remembered")
	}
}

func TestRepeatedCountReadsNothing(t *testing.T) {
	t.Parallel()
	m, c := newMarked(t), new(Counter)
	m.transact(2, 10, true)
	m.transact(1, 10, false)
	for range 100 {
		m.transact(1, 60<<10, true)
	}
	near, err := c.Between(m.s, m.sh, 0, math.MaxInt64, Near)
	if read := c.shards[m.sh].bytes; err != nil || near <= 102 || read > countedBytes+stretchBytes {
		t.Fatalf("a near count gives %d (%v) after reading %d bytes", near, err, read)
	}
	m.expect(c, 1, Whole)
	// Without its key the aborted record would be read as a message.
	m.commit(logstore.Remove(keyOf(abortedPrefix, m.sh, 1, 4)))
	m.expect(c, 1, Near)
	m.expect(c, 2, Near)
}
