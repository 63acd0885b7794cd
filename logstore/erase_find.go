package logstore

import (
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// holdsDeleted reports whether a rewrite would erase anything from the segment. It examines the
// file, because an earlier process may have rewritten it without erasing.
func (e *eraser) holdsDeleted(g *sealedSegment, st *state) (bool, error) {
	if g.header.Generation == 0 {
		return true, nil // transaction entries hold old values, such as retained messages
	}
	files := e.c.s.files
	u, live, err := liveUses(files, g, st, e.c.localStarts())
	switch {
	case err != nil:
		return false, err
	case live == 0 || len(u.list) < int(g.index.Batches):
		return true, nil
	case live == g.erasedLive:
		return false, nil
	}
	f := cachedReader{files, g.name}
	first, err := segment.NewScanner(f, g.header.Salt, segment.HeaderSize, int64(g.index.DataEnd)).Next()
	if err != nil {
		return false, err
	}
	if first.Kind != segment.KindKept {
		return true, nil // a repair keeps the transactions
	}
	holds, err := holdsDeletedRecords(f, u)
	if err == nil && !holds {
		g.erasedLive = live
	}
	return holds, err
}

// holdsDeletedRecords reports whether a partly live batch has records that a rewrite would drop. It
// returns an error if deleted records exist, but no rewrite can drop any of them.
func holdsDeletedRecords(f cachedReader, u *batchUses) (holds bool, stuck error) {
	var t thinner
	for uses := range byBatch(u.list) {
		l := &uses[0].Loc
		runs, live := u.liveIn(uses)
		if live == int64(l.Span) || isRemoteRef(*l) {
			continue
		}
		batch, err := t.read(f, l)
		if err != nil {
			return false, err
		}
		switch _, kept, err := t.filter(batch, runs); {
		case errors.Is(err, record.ErrTooLarge):
			stuck = fmt.Errorf("the batch at offset %d of shard %d can only be erased whole: %w", l.Base, l.Shard, err)
		case err != nil:
			return false, err
		case kept < int(batch.Count()):
			return true, nil
		}
	}
	return false, stuck
}
