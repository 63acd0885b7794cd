package logstore

import (
	"context"
	"math"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// Proration says how LocalSpan counts a partly deleted batch.
type Proration int

const (
	// CountWhole counts the whole batch, and reads only indexes.
	CountWhole Proration = iota
	// ProrateByCount counts the fraction of live records, and reads the batch's header.
	ProrateByCount
	// ProrateBySize reads the batch, and counts the live records' uncompressed size, up to the size of
	// the batch. They may compress much worse than the deleted ones.
	ProrateBySize
)

// LocalSpan returns the on-disk size of the live batches that begin in r. Its cost is the number of
// batches plus the KiB of records that were read. It stops once the cost reaches most, and end is
// the offset to resume from. Errors are those of Read.
func (s *Store) LocalSpan(ctx context.Context, sh Shard, r Range, most int, how Proration) (bytes, end int64, cost int, err error) {
	var buf Buffer
	relocated := int64(-1)
locating:
	for from := max(r.From, s.Floor(sh)); from < r.To && ctx.Err() == nil; {
		st, err := s.locateWithRetry(sh, from, math.MaxInt, false, &buf)
		if err != nil || st.name == "" {
			return bytes, r.To, cost, err
		}
		for i := range buf.items {
			b := &buf.items[i]
			switch {
			case b.Base >= r.To || cost >= most:
				return bytes, min(b.Base, r.To), cost, nil
			case b.Base < r.From:
				continue
			case how != CountWhole && !b.whole && !isRemoteRef(b.Loc):
				share, read, ok := s.liveShare(cachedReader{s.files, st.name}, &b.Loc, buf.runs[b.from:b.to], how)
				if !ok && relocated != b.Base { // the cleaner may have just replaced the file
					from, relocated = max(from, b.Base), b.Base
					continue locating
				}
				bytes, cost = bytes+share, cost+read>>10
			default:
				bytes += int64(b.Size)
			}
			cost++
		}
		from = max(from, st.end)
	}
	return bytes, r.To, cost, ctx.Err()
}

// liveShare returns a batch's live bytes, and the bytes of records that it has read. It takes the
// record count from the header, because the cleaner may have dropped records. An unreadable batch
// counts whole, because readers and the scrub report damage.
func (s *Store) liveShare(f cachedReader, l *segment.Loc, runs []Range, how Proration) (share int64, read int, isReadable bool) {
	var raw [record.HeaderSize]byte
	whole := int64(l.Size)
	if segment.ReadFull(f, raw[:], int64(l.Pos)) != nil {
		return whole, 0, false
	}
	var live int64
	for _, r := range runs {
		live += r.To - r.From
	}
	h, err := record.ParseHeader(raw[:])
	if err != nil || live >= int64(h.Count) {
		return whole, 0, err == nil
	}
	if how == ProrateByCount {
		return whole * live / int64(h.Count), 0, true
	}
	live, all := s.weighRecords(f, l, runs)
	if all == 0 {
		return whole, int(l.Size), false
	}
	return max(whole*live/all, min(live, whole)), int(max(all, whole)), true
}

// weighRecords returns the uncompressed size of a batch's live records and of all its records, or
// zeros if it cannot be read.
func (s *Store) weighRecords(f cachedReader, l *segment.Loc, runs []Range) (live, all int64) {
	const framing = 8 // about the bytes of a record's lengths and deltas
	s.weighing.Lock()
	defer s.weighing.Unlock()
	var t thinner
	batch, err := t.read(f, l)
	if err != nil {
		return 0, 0
	}
	it := batch.Iter(&t.scratch)
	for it.Next() {
		rec := it.Record()
		size, offset := int64(rec.CopyLen()+framing), l.Base+int64(rec.OffsetDelta)
		for len(runs) > 0 && runs[0].To <= offset {
			runs = runs[1:]
		}
		all += size
		if len(runs) > 0 && runs[0].From <= offset {
			live += size
		}
	}
	if it.Err() != nil {
		return 0, 0
	}
	return live, all
}
