package record

import "math"

// Filter returns a batch with only the records for which keep returns true, and their count. It
// calls keep once per record, in order. The base and last offsets, leader epoch, base timestamp,
// attributes and producer fields are preserved. Kept records are copied unchanged, so their offsets
// may have gaps.
//
// If every record is kept, out is b. Otherwise out is appended to dst, which must not overlap b. A
// caller that passes buf[:0] can reuse out.Bytes()[:0] next time. If no record is kept, out is
// empty and uncompressed. The max timestamp is recomputed, unless out is empty or uses log append
// time.
//
// The kept records are compressed again with b's codec. The error is ErrTooLarge if they then
// exceed MaxBatchSize, which happens only where b's writer compressed better.
func (b Batch) Filter(keep func(offset int64) bool, s *Scratch, dst []byte) (out Batch, kept int, err error) {
	if s == nil {
		s = borrowScratch()
		defer s.returnToPool()
	}
	codec := b.Codec()
	recompress := codec != None
	start, batched := len(dst), dst
	if recompress {
		batched = s.kept[:0]
	}

	// Copy nothing until a record is dropped, because all records may be kept.
	it := b.Iter(s)
	dropped, begin, newest := false, 0, int64(math.MinInt64)
	for it.Next() {
		switch {
		case keep(it.Offset()):
			kept++
			newest = max(newest, it.Timestamp())
			if dropped {
				batched = append(batched, it.data[begin:it.pos]...)
			}
		case !dropped:
			dropped = true
			batched = append(appendHeaderCapacity(batched), it.data[:begin]...)
		}
		begin = it.pos
	}
	if recompress {
		s.kept = batched
	}
	if it.err != nil {
		return Batch{}, 0, it.err
	}
	if !dropped {
		return b, kept, nil
	}

	h := decodeHeader(b.raw)
	h.Count = int32(kept)
	if kept > 0 {
		h.MaxTimestamp = newest // unchanged with log append time
	}
	switch {
	case recompress && kept > 0:
		batched, err = s.compressor.compress(codec, appendHeaderCapacity(dst), batched[HeaderSize:])
	case recompress:
		h.Attributes &^= codecMask
		batched = appendHeaderCapacity(dst)
	}
	if err != nil {
		return Batch{}, 0, failure(ErrMalformed, h.BaseOffset, "%v failed: %v", codec, err)
	}
	if n := len(batched) - start; n > MaxBatchSize {
		return Batch{}, 0, failure(ErrTooLarge, h.BaseOffset, "the filtered batch has %d bytes, at most %d are allowed", n, MaxBatchSize)
	}
	return h.seal(batched[start:]), kept, nil
}
