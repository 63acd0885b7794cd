package logstore

import (
	"context"
	"math"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// LocalSpan returns the on-disk size of the live batches that begin in r. The parameter most limits
// the number of batches, and end is the offset to resume from. If prorates is set, a partly deleted
// batch counts by its fraction of live records, which requires reading its header. Otherwise only
// indexes are read. Errors are those of Read.
func (s *Store) LocalSpan(ctx context.Context, sh Shard, r Range, most int, prorates bool) (bytes, end int64, batches int, err error) {
	var buf Buffer
	for from := max(r.From, s.Floor(sh)); from < r.To && ctx.Err() == nil; {
		st, err := s.locateWithRetry(sh, from, math.MaxInt, false, &buf)
		if err != nil || st.name == "" {
			return bytes, r.To, batches, err
		}
		for i := range buf.items {
			b := &buf.items[i]
			switch {
			case b.Base >= r.To || batches == most:
				return bytes, min(b.Base, r.To), batches, nil
			case b.Base < r.From:
				continue
			case prorates && !b.whole && !isStub(b.Loc):
				bytes += s.liveShare(st.name, &b.Loc, buf.runs[b.from:b.to])
			default:
				bytes += int64(b.Size)
			}
			batches++
		}
		from = max(from, st.end)
	}
	return bytes, r.To, batches, ctx.Err()
}

// liveShare estimates a batch's live bytes, assuming records of equal size. It reads the record
// count from the header, because the cleaner may have dropped records. An unreadable batch counts
// whole, because readers and the scrub report damage.
func (s *Store) liveShare(file string, l *segment.Loc, runs []Range) int64 {
	var raw [record.HeaderSize]byte
	if segment.ReadFull(cachedReader{s.files, file}, raw[:], int64(l.Pos)) != nil {
		return int64(l.Size)
	}
	var live int64
	for _, r := range runs {
		live += r.To - r.From
	}
	if h, err := record.ParseHeader(raw[:]); err == nil && live < int64(h.Count) {
		return int64(l.Size) * live / int64(h.Count)
	}
	return int64(l.Size)
}
