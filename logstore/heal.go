package logstore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/internal/errtype"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
)

// The cleaner goroutine heals (repairs) damaged files while the store is online. It rebuilds an
// index from the entries, and a checkpoint from the state. It rewrites a segment with only its live
// batches, and fetches damaged batches from another node.

const (
	// The pause between two attempts to heal a file doubles from healPauseMin to healPauseMax.
	healPauseMin = time.Second
	healPauseMax = time.Minute
	// fetchLimit is how long other stores may take to send one batch.
	fetchLimit = 30 * time.Second
)

// errNotSealedYet means that healing waits for a segment to be sealed.
var errNotSealedYet = errors.New("the segment is not sealed yet")

// StoredBatch returns the verified, stored bytes of the batch with this base offset. It returns nil
// if the batch is fully deleted or offloaded. Any records missing from the batch were deleted at or
// before entry seq. It fails if the last applied entry is below since.
func (s *Store) StoredBatch(sh Shard, base int64, since uint64) (batch []byte, seq uint64, err error) {
	if at, _ := s.Following(); at < since {
		return nil, 0, fmt.Errorf("entry %d is not applied yet", since)
	}
	var buf Buffer
	st, err := s.locateWithRetry(sh, base, 1, false, &buf)
	switch {
	case errtype.Is[*UnknownShardError](err):
		err = nil
	case err != nil:
	case st.end <= base:
		err = fmt.Errorf("offset %d of shard %d is not readable yet", base, sh)
	case len(buf.items) > 0 && buf.items[0].Base == base:
		batch = make([]byte, buf.items[0].Size)
		_, err = s.readBatch(cachedReader{s.files, st.name}, &buf.items[0].Loc, batch)
	}
	if err != nil {
		s.noteDamage(err)
		return nil, 0, err
	}
	seq, _ = s.Following()
	return batch, seq, nil
}

// readBatch reads one batch into raw, which must be l.Size bytes long, and verifies it.
func (s *Store) readBatch(from cachedReader, l *segment.Loc, raw []byte) (record.Batch, error) {
	if err := segment.ReadFull(from, raw, int64(l.Pos)); err != nil {
		return record.Batch{}, unreadable(from.name, int64(l.Pos), err)
	}
	b, err := parseStored(raw, l)
	if err != nil {
		return b, &CorruptError{File: from.name, Pos: int64(l.Pos), What: err.Error()}
	}
	return b, nil
}

// healAll tries to repair each damaged file whose backoff has expired.
func (c *cleaner) healAll(now time.Time) {
	s := c.s
	if s.damaged.count.Load() == 0 {
		return
	}
	for _, f := range s.damaged.all() {
		if now.Before(f.next) {
			continue
		}
		err := c.heal(f)
		if errors.Is(err, errNotSealedYet) {
			continue
		}
		first := s.damaged.settle(f, err == nil)
		f.pause = min(max(2*f.pause, healPauseMin), healPauseMax)
		f.next = time.Now().Add(f.pause)
		switch {
		case err == nil:
			s.stats.healedFiles.Add(1)
			s.opts.log.Warnf("%s is healed, and no live record was lost; check the disk", f.cause.File)
			c.wake()
		case first && !errors.Is(err, ErrClosed):
			s.opts.log.Errorf("%s cannot be healed, so some messages cannot be read: %v", f.cause.File, err)
		}
	}
}

// heal repairs a file. It returns nil if the file is now intact or no longer part of the log.
func (c *cleaner) heal(f *damagedFile) error {
	s, name := c.s, f.cause.File
	if name == s.dir {
		return s.findMissing()
	}
	if id, is := parseCheckpointName(name); is {
		return s.replaceCheckpoint(id)
	}
	g, open := s.segmentNamed(name)
	switch {
	case open:
		s.sealActive()
		return errNotSealedYet
	case g == nil:
		return nil
	}
	if s.follower == nil && f.pause > 0 && f.live == g.live {
		return f.cause // only a deletion can change the outcome
	}
	f.live = g.live
	return c.healSegment(g)
}

// segmentNamed returns the sealed segment with this name, or reports that it is still open.
func (s *Store) segmentNamed(name string) (g *sealedSegment, open bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if i := slices.IndexFunc(s.segs.sealed, func(g *sealedSegment) bool { return g.name == name }); i >= 0 {
		return s.segs.sealed[i], false
	}
	named := func(g *openSegment) bool { return g != nil && g.name == name }
	return nil, named(s.segs.active) || named(s.segs.sealing)
}

func (c *cleaner) healSegment(g *sealedSegment) error {
	s, file := c.s, cachedReader{c.s.files, g.name}
	if g.index.VerifyBlocks(file) != nil {
		if err := s.rebuildIndex(g); err != nil {
			return err
		}
	}
	if verifySealed(file, g.name, g.size) == nil {
		return nil
	}
	need := g.size
	if g.counted {
		need = g.liveBytes()
	}
	if need > max(s.space().copyFreeSpace(), 0) {
		return fmt.Errorf("not enough disk space to rewrite the segment: %d bytes are needed", need)
	}
	// A rewritten segment cannot be replayed, so all kept checkpoints must cover it.
	for i := 0; i < keptCheckpoints && g.index.LastSeq > s.checkpoints.oldest.Load(); i++ {
		if err := s.takeCheckpoint(); err != nil {
			return err
		}
	}
	st, err := c.s.durableState()
	if err != nil {
		return err
	}
	return c.rewrite(st, []*sealedSegment{g}, true)
}

// rebuildIndex regenerates a segment's index from its entries and writes it in place. The bytes
// equal the original index, so a crash cannot cause further damage.
func (s *Store) rebuildIndex(g *sealedSegment) error {
	var locs []segment.Loc
	end := g.index.DataEnd
	err := verifyEntries(cachedReader{s.files, g.name}, g.name, int64(end), func(ops []appliedOp) {
		locs = appendLocs(locs, ops)
	})
	if err != nil {
		return err
	}
	index, _ := segment.BuildIndex(locs, end, g.index.FirstSeq, g.index.LastSeq)
	if int64(end)+int64(len(index)) != g.size {
		return &CorruptError{File: g.name, Pos: int64(end), What: "cannot rebuild the index: its size does not match the file"}
	}
	f, err := s.fs.OpenWrite(filepath.Join(s.dir, g.name))
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(index, int64(end)); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// replaceCheckpoint writes a new checkpoint in the place of a damaged one.
func (s *Store) replaceCheckpoint(id checkpointID) error {
	for range keptCheckpoints {
		if s.verifyCheckpoint(id) == nil {
			return nil
		}
		if err := s.writeCheckpointNow(true); err != nil {
			return err
		}
	}
	return s.verifyCheckpoint(id)
}

// readOrFetchBatch reads a batch from the segment, or fetches it from another node if the local
// copy is damaged. kept is false if that node has deleted all the batch's records.
func (k *rewriter) readOrFetchBatch(g *sealedSegment, uses []batchUse) (_ record.Batch, kept bool, err error) {
	s := k.c.s
	batch, damage := s.readBatch(cachedReader{s.files, g.name}, &uses[0].Loc, make([]byte, uses[0].Size))
	if damage == nil || s.follower == nil {
		return batch, true, damage
	}
	ctx, cancel := context.WithTimeout(s.follower.ctx, fetchLimit)
	defer cancel()
	for i := range uses { // another store keeps a shared batch while any of its shards needs it
		l := &uses[i].Loc
		raw, at, err := s.follower.seq.FetchBatch(ctx, Shard(l.Shard), l.Base, g.index.LastSeq)
		if err == nil && raw != nil {
			if batch, err = parseStored(raw, l); err == nil && uint32(batch.LastOffsetDelta())+1 != l.Span {
				err = errors.New("the fetched batch covers different offsets")
			}
		}
		if err == nil {
			// The other store may have dropped records whose deletion is not durable here yet.
			err = s.awaitDurable(ctx, at)
		}
		if err != nil {
			return batch, false, fmt.Errorf("%w; fetching the batch from another node failed: %w", damage, err)
		}
		if raw != nil {
			return batch, true, nil
		}
	}
	return batch, false, nil
}

// awaitDurable waits until entry seq of the replicated log is applied and synced locally.
func (s *Store) awaitDurable(ctx context.Context, seq uint64) error {
	for at, _ := s.Following(); at < seq; at, _ = s.Following() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(relaxedDelay):
		}
	}
	return s.durable(seq)
}
