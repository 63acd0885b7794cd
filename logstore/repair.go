package logstore

import (
	"fmt"
	"io"
	"slices"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Damage is a piece of a file that a repair dropped.
type Damage struct {
	File     string
	From, To int64
	What     string
}

func (d Damage) String() string {
	return fmt.Sprintf("%s, bytes %d to %d: %s", d.File, d.From, d.To, d.What)
}

// LostRange is a range of live offsets whose records were lost. A repair marks them as deleted.
type LostRange struct {
	Shard Shard
	Range
}

func (l LostRange) String() string {
	if l.To == l.From+1 {
		return fmt.Sprintf("shard %d, offset %d", l.Shard, l.From)
	}
	return fmt.Sprintf("shard %d, offsets %d to %d", l.Shard, l.From, l.To-1)
}

// resync advances the scanner to the next valid entry after damage, if any. It ignores sequence
// numbers in rewritten files, where they do not increase.
func (g *foundSegment) resync(sc *segment.Scanner, lastSeq uint64) (bool, error) {
	if g.header.Generation > 0 {
		lastSeq = 0
	}
	return sc.Resync(lastSeq, isWhole)
}

// skip records a damaged region as dropped, and reports whether valid entries follow it.
func (r *recovery) skip(sc *segment.Scanner, g *foundSegment, c *collected, end int64, verdict *CorruptError) (bool, error) {
	from := sc.Pos()
	c.dropped = true
	c.good = append(c.good, Range{From: int64(c.runFrom), To: int64(from)})
	c.runFrom = from
	found, err := g.resync(sc, c.lastSeq)
	if err != nil {
		return false, fmt.Errorf("reading %s: %w", g.name, err)
	}
	d := Damage{File: g.name, From: int64(from), To: end, What: verdict.What}
	if found {
		d.To = int64(sc.Pos())
	}
	r.Damage = append(r.Damage, d)
	r.s.opts.log.Warnf("repair: dropping %v", d)
	return found, nil
}

// prepareRepair creates shards and advances offsets so that ops can be applied even though earlier
// entries were dropped.
func (st *state) prepareRepair(ops []appliedOp) {
	reach := func(id Shard, next int64) {
		if st.Shards.Get(id) == nil {
			st.Shards.Add(id, machine.ShardState{})
			st.NextShard = max(st.NextShard, id+1)
		}
		if sh := st.Shards.Own(id); sh.Next < next {
			sh.Next = next // dropUncovered deletes the skipped offsets
		}
	}
	// Only the first append to each shard, and the first new shard, determine the starting numbers.
	appended, created := map[Shard]bool{}, false
	for i := range ops {
		switch o := &ops[i]; o.Kind {
		case machine.OpAppend:
			if !appended[o.Shard] {
				appended[o.Shard] = true
				reach(o.Shard, o.base)
			}
		case machine.OpDelete:
			for _, rg := range o.Ranges {
				reach(o.Shard, rg.To)
			}
		case machine.OpTrimBefore:
			reach(o.Shard, o.Offset)
		case machine.OpPut:
			if entered, is := parseObject(o.Key, o.Value); is {
				reach(entered.Shard, entered.To) // never reuse an offloaded offset
			}
		case machine.OpDropShard:
			reach(o.Shard, 0)
		case machine.OpCreateShard:
			if !created {
				created = true
				st.NextShard = max(st.NextShard, o.Shard)
			}
		}
	}
}

// rewriteGood replaces a damaged segment by one that holds its good entries only.
func (r *recovery) rewriteGood(g *foundSegment, f io.ReaderAt, c *collected) error {
	h := g.header
	for taken := true; taken; { // find a generation whose file name is unused
		h.Generation++
		name := segmentName(h.ID, h.Generation)
		taken = slices.ContainsFunc(r.found, func(o *foundSegment) bool { return o.name == name })
	}
	h.Shares, h.Staged = c.shares || c.staged, c.staged // the old header may be corrupt
	h.RemoteRefs = slices.ContainsFunc(c.locs, isRemoteRef)
	h.LastSeq = max(h.LastSeq, c.lastSeq)
	name := segmentName(h.ID, h.Generation)
	var size int64
	var index *segment.Sealed
	err := r.s.replaceFile(name, func(w vfs.File) error {
		pos := int64(segment.HeaderSize)
		for i := range c.good {
			from, to := c.good[i].From, c.good[i].To
			if from == to {
				continue
			}
			dropped := Range{From: pos, To: from}
			if c.staged { // keep positions: entries may point to staged data, even in the dropped region
				from = pos
			}
			for at := from; at < to; {
				p := make([]byte, min(to-at, 1<<20))
				if err := segment.ReadFull(f, p, at); err != nil {
					return err
				}
				if _, err := w.WriteAt(p, pos+at-from); err != nil {
					return err
				}
				at += int64(len(p))
			}
			if c.staged {
				if err := coverAsStaged(w, dropped, h); err != nil {
					return err
				}
			}
			moveLocs(c.locs, c.good[i], pos-from)
			pos += to - from
		}
		for i := range c.locs {
			c.locs[i].Pos &^= movedBit
		}
		var idx []byte
		idx, index = segment.BuildIndex(c.locs, uint32(pos), c.firstSeq, h.LastSeq)
		size = pos + int64(len(idx))
		if _, err := w.WriteAt(idx, pos); err != nil {
			return err
		}
		h.Live = index.Offsets
		_, err := w.WriteAt(h.AppendTo(nil), 0)
		return err
	})
	if err != nil {
		return fmt.Errorf("writing %s: %w", name, err)
	}
	if err := r.remove(g.name); err != nil {
		return err
	}
	r.keep(&foundSegment{name: name, header: h, size: size, index: index})
	return nil
}

// coverAsStaged overwrites entry headers so that a file region reads as staged bytes, which replay
// ignores. The region must be empty or have held at least one entry.
func coverAsStaged(w vfs.File, piece Range, h segment.Header) error {
	for at := piece.From; at < piece.To; {
		size := piece.To - at
		if size > segment.MaxEntry {
			size = segment.MaxEntry - segment.EntryHeaderSize // so that the rest has space for a header
		}
		entry := make([]byte, size)
		segment.FinishEntry(entry, h.Salt, h.LastSeq, segment.UnsyncedUnknown, segment.KindStaged, 0)
		if _, err := w.WriteAt(entry[:segment.EntryHeaderSize], at); err != nil {
			return err
		}
		at += size
	}
	return nil
}

// movedBit marks a position that was already shifted. The bit is free because segment files are
// smaller than 2 GiB.
const movedBit = 1 << 31

// moveLocs shifts the positions of the batches in one region of the file.
func moveLocs(locs []segment.Loc, piece Range, by int64) {
	for i := range locs {
		if p := int64(locs[i].Pos); p&movedBit == 0 && p >= piece.From && p < piece.To {
			locs[i].Pos = uint32(p+by) | movedBit
		}
	}
}

// dropUncovered deletes the live offsets that no segment holds, and reports them as lost.
func (r *recovery) dropUncovered() error {
	err := walkCoverage(r.s.files, r.sealed, r.st, func(l LostRange) { r.Lost = append(r.Lost, l) }, nil)
	if err != nil {
		return err
	}
	var out machine.Outcome
	for _, l := range r.Lost {
		r.st.Delete(l.Shard, []Range{l.Range}, &out)
		out.Reset()
	}
	return nil
}
