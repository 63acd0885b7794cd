package logstore

import (
	"errors"
	"slices"
	"sort"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// thinner takes dead records out of batches. It reuses its memory from one batch to the next.
type thinner struct {
	scratch record.Scratch
	in, out []byte
	erases  bool // thin drops dead records however small the gain
}

// thin removes a batch's deleted records if worthwhile. runs holds the live ranges, relative to the
// base offset, and live is their length. The result is valid until the next call.
func (t *thinner) thin(batch record.Batch, runs []Range, live int64) (record.Batch, error) {
	span := int64(batch.LastOffsetDelta()) + 1
	if live == span || batch.IsRemoteRef() {
		return batch, nil
	}
	out, kept, err := t.filter(batch, runs)
	switch {
	case errors.Is(err, record.ErrTooLarge): // too large once recompressed
		return batch, nil
	case err != nil || kept == int(batch.Count()):
		return out, err
	}
	t.out = out.Bytes()
	// A small gain is not worth changing the batch that the producer sent, unless the batch is
	// compressed. Each fetch would have to compress such a batch again.
	isSmallGain := live*4 > span*3 && out.Len()*4 > batch.Len()*3
	if isSmallGain && !t.erases && (batch.Codec() == record.None || out.Len() >= batch.Len()) {
		return batch, nil
	}
	return out, nil
}

// filter keeps only the records in runs, which are relative to the base offset.
func (t *thinner) filter(batch record.Batch, runs []Range) (out record.Batch, kept int, err error) {
	base := batch.BaseOffset()
	return batch.Filter(func(o int64) bool {
		i := sort.Search(len(runs), func(i int) bool { return runs[i].To > o-base })
		return i < len(runs) && runs[i].From <= o-base
	}, &t.scratch, t.out[:0])
}

// read returns a stored batch, which is valid until the next call.
func (t *thinner) read(f cachedReader, l *segment.Loc) (record.Batch, error) {
	t.in = slices.Grow(t.in[:0], int(l.Size))[:l.Size]
	if err := segment.ReadFull(f, t.in, int64(l.Pos)); err != nil {
		return record.Batch{}, unreadable(f.name, int64(l.Pos), err)
	}
	batch, err := parseStored(t.in, l)
	if err != nil {
		return batch, &CorruptError{File: f.name, Pos: int64(l.Pos), What: err.Error()}
	}
	return batch, nil
}

// size returns how many bytes thin would keep of a stored batch. It reads the batch only if that is
// partly dead. A damaged one counts whole, because readers and the scrub report and heal damage.
func (t *thinner) size(f cachedReader, l *segment.Loc, runs []Range, live int64) (int64, error) {
	whole := int64(l.Size)
	if live == int64(l.Span) {
		return whole, nil
	}
	batch, err := t.read(f, l)
	if err == nil {
		batch, err = t.thin(batch, runs, live)
	} else if !errtype.Is[*CorruptError](err) {
		return 0, err
	}
	if err != nil {
		return whole, nil
	}
	return int64(batch.Len()), nil
}
