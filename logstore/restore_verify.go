package logstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// Verify reads all received data, and must be called before Finish. It returns a *CorruptError for
// a checksum mismatch or a missing live record, which means that the source store is damaged.
func (r *Restoring) Verify(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	st, found, err := r.verify()
	if err != nil {
		return err
	}
	files := newFileCache(r.fs, r.dir, checkOpenFiles)
	defer files.close()
	var sealed []*sealedSegment
	openFrom := map[Shard]int64{} // each shard's first offset in the segments without an index
	for _, g := range found {
		if err := ctx.Err(); err != nil {
			return err
		}
		file := cachedReader{files, g.name}
		if g.index != nil {
			sealed = append(sealed, &sealedSegment{header: g.header, name: g.name, size: g.size, index: g.index})
			err = verifySealed(file, g.name, g.size)
		} else if errors.Is(g.indexErr, segment.ErrNotSealed) {
			err = verifyEntries(file, g.name, g.size, func(ops []appliedOp) { noteFirstOffsets(openFrom, ops) })
		} else {
			err = &CorruptError{File: g.name, Pos: g.size, What: g.indexErr.Error()}
		}
		if err != nil {
			return err
		}
	}
	var missing error
	err = walkCoverage(files, sealed, st, func(l LostRange) {
		if from, has := openFrom[l.Shard]; missing == nil && (!has || l.From < from) {
			missing = &CorruptError{File: r.dir, What: fmt.Sprintf("no segment holds %v", l)}
		}
	}, nil)
	return errors.Join(err, missing)
}

func noteFirstOffsets(first map[Shard]int64, ops []appliedOp) {
	for _, o := range ops {
		if _, has := first[o.Shard]; o.Kind == machine.OpAppend && !has {
			first[o.Shard] = o.base
		}
	}
}
