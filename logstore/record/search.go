package record

// FirstOffsetAtOrAfterTime returns the first record of b, in offset order, whose timestamp is ts or
// later; ok is false if there is none. Times need not ascend with offsets. It does not trust the
// producer's max timestamp in the header. A caller that does can skip the batch itself.
func FirstOffsetAtOrAfterTime(b Batch, ts int64, s *Scratch) (offset, timestamp int64, ok bool, err error) {
	if b.LogAppendTime() && b.MaxTimestamp() < ts {
		return 0, 0, false, nil // with log append time, every record has the header's timestamp
	}
	if s == nil {
		s = borrowScratch()
		defer s.returnToPool()
	}
	it := b.Iter(s)
	for it.Next() {
		if t := it.Timestamp(); t >= ts {
			return it.Offset(), t, true, nil
		}
	}
	return 0, 0, false, it.Err()
}
