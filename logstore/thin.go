package logstore

import (
	"errors"
	"slices"
	"sort"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// thinner takes dead records out of batches. It reuses its memory from one batch to the next.
type thinner struct {
	scratch record.Scratch
	in, out []byte
}

// thin returns what a rewrite keeps of a batch of which live offsets are live. The runs are those
// offsets, counted from the base offset. The result is valid until the next call.
func (t *thinner) thin(batch record.Batch, runs []Range, live int64) (record.Batch, error) {
	base, span := batch.BaseOffset(), int64(batch.LastOffsetDelta())+1
	if live == span || batch.IsStub() {
		return batch, nil
	}
	out, kept, err := batch.Filter(func(o int64) bool {
		i := sort.Search(len(runs), func(i int) bool { return runs[i].To > o-base })
		return i < len(runs) && runs[i].From <= o-base
	}, &t.scratch, t.out[:0])
	switch {
	case errors.Is(err, record.ErrTooLarge): // the live records fit only in the producer's compression
		return batch, nil
	case err != nil || kept == int(batch.Count()):
		return out, err
	}
	t.out = out.Bytes()
	// A small gain is not worth changing the batch that the producer sent, unless the batch is
	// compressed. Each fetch would have to compress such a batch again.
	isSmallGain := live*4 > span*3 && out.Len()*4 > batch.Len()*3
	if isSmallGain && (batch.Codec() == record.None || out.Len() >= batch.Len()) {
		return batch, nil
	}
	return out, nil
}

// size returns how many bytes thin would keep of a stored batch. It reads the batch only if that is
// partly dead. A damaged one counts whole, because readers and the scrub report and heal damage.
func (t *thinner) size(f cachedReader, l *segment.Loc, runs []Range, live int64) (int64, error) {
	whole := int64(l.Size)
	if live == int64(l.Span) {
		return whole, nil
	}
	t.in = slices.Grow(t.in[:0], int(l.Size))[:l.Size]
	if err := segment.ReadFull(f, t.in, int64(l.Pos)); err != nil {
		if errors.As(unreadable(f.name, int64(l.Pos), err), new(*CorruptError)) {
			return whole, nil
		}
		return 0, err
	}
	batch, err := parseStored(t.in, l)
	if err == nil {
		batch, err = t.thin(batch, runs, live)
	}
	if err != nil {
		return whole, nil
	}
	return int64(batch.Len()), nil
}
