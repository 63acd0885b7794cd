package record

import "math"

// Limits holds the options of Validate.
type Limits struct {
	Decompressed int  // maximum decompressed size; 0 means DefaultDecompressedLimit
	Dense        bool // require a non-empty batch without offset gaps, as from a producer
	// Each, if set, is called for every record. Validate returns its first error unchanged.
	Each func(offset, timestamp int64, r Record) error
	// Newest, if set, receives the largest timestamp of the records, whatever the header claims.
	Newest *int64
}

// Validate walks every record. A batch that passes iterates without error under the same limit. The
// CRC is checked by Parse.
func (b Batch) Validate(l Limits) error {
	if count, last := b.Count(), b.LastOffsetDelta(); l.Dense && (count == 0 || last != count-1) {
		return failure(ErrMalformed, b.BaseOffset(), "record count %d with last offset delta %d, every offset must have a record", count, last)
	}
	limit := l.Decompressed
	if limit <= 0 {
		limit = DefaultDecompressedLimit
	}
	if b.Codec() == None {
		if n := len(b.Payload()); n > limit {
			return failure(ErrTooLarge, b.BaseOffset(), "%d bytes of records, at most %d are allowed", n, limit)
		}
		return b.walk(nil, l)
	}
	s := borrowScratch()
	defer s.returnToPool()
	s.Limit = limit
	return b.walk(s, l)
}

// walk iterates over all records. Limits.Dense needs no check here: if the count matches the offset
// range, increasing offsets cannot have gaps.
func (b Batch) walk(s *Scratch, l Limits) error {
	it := b.Iter(s)
	newest := int64(math.MinInt64)
	for it.Next() {
		newest = max(newest, it.Timestamp())
		if l.Each == nil {
			continue
		}
		if err := l.Each(it.Offset(), it.Timestamp(), it.Record()); err != nil {
			return err
		}
	}
	if l.Newest != nil {
		*l.Newest = newest
	}
	return it.Err()
}
