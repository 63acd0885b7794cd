package logstore

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

const (
	keptEntryBytes = 256 << 10 // target size of a rewritten entry
	copyBytes      = 1 << 20   // size of a rewrite's reads and writes
)

// durableState returns the current state, once a crash can no longer undo its deletions.
func (s *Store) durableState() (*state, error) {
	s.mu.Lock()
	st := s.st.snapshot()
	s.mu.Unlock()
	return st, s.durable(st.Seq)
}

// rewrite replaces adjacent segments with one file that holds their live batches. st must be
// durable. If healing is set, it fetches damaged batches from another node and ignores
// Options.CleanRate.
func (c *cleaner) rewrite(st *state, old []*sealedSegment, healing bool) error {
	if err := c.s.leftovers.clear(orphanCopy); err != nil {
		return err
	}
	s := c.s
	first, last := old[0], old[len(old)-1]
	h := segment.Header{ID: first.header.ID, CoversTo: last.header.CoversTo, PrevSeq: first.header.PrevSeq, Salt: s.opts.salt()}
	var firstSeq uint64
	for _, g := range old {
		h.Generation = max(h.Generation, g.header.Generation+1, s.leftovers.leastGeneration())
		h.LastSeq = max(h.LastSeq, g.index.LastSeq)
		if firstSeq == 0 {
			firstSeq = g.index.FirstSeq
		}
	}
	name := segmentName(h.ID, h.Generation)
	k := &rewriter{c: c, seq: h.LastSeq, salt: h.Salt, start: time.Now(), healing: healing}
	k.thinner.erases = s.opts.EraseAfter > 0
	isComplete := false
	err := s.replaceFile(name, func(f vfs.File) error {
		k.f, k.buf = f, h.AppendTo(nil)
		for _, g := range old {
			if err := k.copyLive(g, st); err != nil {
				return err
			}
		}
		if err := k.end(firstSeq); err != nil {
			return err
		}
		h.Live, h.Shares, h.RemoteRefs = k.live, k.shares, slices.ContainsFunc(k.locs, isRemoteRef)
		_, err := f.WriteAt(h.AppendTo(nil), 0)
		isComplete = true
		return err
	})
	if err != nil {
		if isComplete { // the rename may have succeeded before the error
			// The next round reports any failure.
			_ = s.leftovers.remove(name, orphanCopy, func() error { return s.removeDurably(name) })
		}
		return err
	}
	new := &sealedSegment{header: h, name: name, size: k.pos, index: k.index}
	s.mu.Lock()
	if k.index.Batches == 0 {
		new = nil
	}
	s.segs.replace(old, new)
	s.mu.Unlock()
	gain := -k.pos
	for _, g := range old {
		gain += g.size
	}
	var failed error
	if new == nil {
		if failed = s.removeFile(name, harmless); failed != nil {
			s.leftovers.noteGeneration(h.Generation)
		}
	}
	s.stats.rewrittenSegments.Add(int64(len(old)))
	s.stats.copiedBytes.Add(k.copied)
	s.stats.reclaimedBytes.Add(gain)
	return cmp.Or(failed, s.retire(old))
}

// rewriter writes live batches into a new segment file.
type rewriter struct {
	c       *cleaner
	f       vfs.File
	seq     uint64 // sequence number for all entries: the source segments' last
	salt    uint32 // salt for the entries' CRCs
	pos     int64  // file position of buf[0]
	buf     []byte // whole entries, not yet written
	meta    []byte // metadata of the current entry
	body    []byte
	pending []segment.Loc // batches of the current entry; Pos is relative to body
	locs    []segment.Loc
	index   *segment.Sealed
	copied  int64
	live    uint64 // offsets kept
	start   time.Time
	shares  bool // a batch was kept for several shards
	healing bool
	thinner thinner
}

// copyLive copies the batches of a segment that have live records, in the order in which they lie
// in the file.
func (k *rewriter) copyLive(g *sealedSegment, st *state) error {
	u, live, err := liveUses(k.c.s.files, g, st, k.c.localStarts())
	if err != nil {
		return err
	}
	k.live += live
	f := cachedReader{k.c.s.files, g.name}
	var buf []byte
	for list := u.list; len(list) > 0; {
		n, start, end := neighbours(list)
		if cap(buf) < int(end-start) {
			buf = make([]byte, max(int(end-start), copyBytes))
		}
		p := buf[:end-start]
		readErr := segment.ReadFull(f, p, int64(start))
		if readErr != nil && !k.healing {
			return unreadable(g.name, int64(start), fmt.Errorf("reading %s: %w", g.name, readErr))
		}
		for uses := range byBatch(list[:n]) {
			l := &uses[0].Loc
			batch, err := parseStored(p[l.Pos-start:][:l.Size], l)
			if k.healing && (err != nil || readErr != nil) {
				var kept bool
				if batch, kept, err = k.readOrFetchBatch(g, uses); err != nil {
					return err
				} else if !kept {
					continue
				}
			} else if err != nil {
				return &CorruptError{File: g.name, Pos: int64(l.Pos), What: err.Error()}
			}
			runs, live := u.liveIn(uses)
			if batch, err = k.thinner.thin(batch, runs, live); err != nil {
				return err
			}
			if err := k.add(batch, uses); err != nil {
				return err
			}
		}
		list = list[n:]
	}
	return nil
}

// neighbours returns how many leading items of list one read call can load, and the byte range to
// read. References to the same batch are never split.
func neighbours(list []batchUse) (n int, start, end uint32) {
	start, end = list[0].Pos, list[0].Pos+list[0].Size
	for n = 1; n < len(list); n++ {
		l := &list[n]
		if l.Pos == list[n-1].Pos {
			continue
		}
		if l.Pos-end > gapBytes || l.Pos+l.Size-start > copyBytes {
			break
		}
		end = l.Pos + l.Size
	}
	return n, start, end
}

// add appends a batch to the current entry, storing it once for all shards that reference it.
func (k *rewriter) add(batch record.Batch, uses []batchUse) error {
	if len(k.pending)+len(uses) > MaxOps {
		if err := k.endEntry(); err != nil {
			return err
		}
	}
	for i, use := range uses {
		if i == 0 {
			k.meta = encodeAppended(k.meta, Shard(use.Shard), use.Base, batch.Len(), batch.CRC())
		} else {
			k.meta, k.shares = encodeShared(k.meta, Shard(use.Shard), use.Base), true
		}
		k.pending = append(k.pending, locOf(Shard(use.Shard), use.Base, batch, uint32(len(k.body))))
	}
	k.body = appendStored(k.body, batch, uses[0].Base, len(uses) > 1)
	if len(k.body) >= keptEntryBytes {
		return k.endEntry()
	}
	return nil
}

// endEntry finishes the current entry, and flushes the buffer once it reaches copyBytes.
func (k *rewriter) endEntry() error {
	if len(k.pending) == 0 {
		return nil
	}
	start := len(k.buf)
	k.buf = append(k.buf, make([]byte, segment.EntryHeaderSize)...)
	k.buf = append(k.buf, k.meta...)
	at := uint32(k.pos) + uint32(len(k.buf))
	k.buf = append(k.buf, k.body...)
	segment.FinishEntry(k.buf[start:], k.salt, k.seq, 0, segment.KindKept, len(k.meta))
	for _, l := range k.pending {
		l.Pos += at
		k.locs = append(k.locs, l)
	}
	k.meta, k.body, k.pending = k.meta[:0], k.body[:0], k.pending[:0]
	if len(k.buf) >= copyBytes {
		return k.write()
	}
	return nil
}

// write flushes the buffer to the file, throttled to Options.CleanRate.
func (k *rewriter) write() error {
	if _, err := k.f.WriteAt(k.buf, k.pos); err != nil {
		return err
	}
	k.pos += int64(len(k.buf))
	k.copied += int64(len(k.buf))
	k.buf = k.buf[:0]
	rate := k.c.s.opts.CleanRate
	if rate < 0 || k.healing || k.c.reserve.isLent.Load() {
		// Using the reserve blocks new segments, so do not throttle.
		return nil
	}
	due := time.Duration(float64(k.copied) / float64(rate) * float64(time.Second))
	for wait := due - time.Since(k.start); wait > 0 && !k.c.blocksNewSegment.Load(); wait = due - time.Since(k.start) {
		select {
		case <-k.c.s.closing:
			return ErrClosed
		case <-time.After(min(wait, cleanInterval)):
		}
	}
	return nil
}

// end writes the remaining batches and the index.
func (k *rewriter) end(firstSeq uint64) error {
	if err := k.endEntry(); err != nil {
		return err
	}
	if err := k.write(); err != nil {
		return err
	}
	var idx []byte
	idx, k.index = segment.BuildIndex(k.locs, uint32(k.pos), firstSeq, k.seq)
	if _, err := k.f.WriteAt(idx, k.pos); err != nil {
		return err
	}
	k.pos += int64(len(idx))
	return nil
}
