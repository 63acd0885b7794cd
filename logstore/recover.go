package logstore

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/polylog-broker/polylog/logstore/internal/machine"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Recovery reports what Open found and repaired.
type Recovery struct {
	CheckpointSeq   uint64   // replay started after this sequence; 0 if there was no checkpoint
	BadCheckpoints  []string // corrupt checkpoint files that were skipped, with the reason
	ReplayedEntries int64
	ReplayedBytes   int64
	// The file whose unconfirmed tail was truncated, and the end of its last complete entry. TornFile
	// is empty if nothing was truncated.
	TornFile string
	TornAt   int64
	// Segment files whose missing or damaged index was rebuilt from the entries.
	RebuiltIndexes []string
	// Damage lists the data that a repair dropped.
	Damage []Damage
	Lost   []LostRange
}

// recovery holds the state of one call to Open.
type recovery struct {
	Recovery
	s      *Store
	fs     vfs.FS
	dir    string
	repair bool

	st             *state
	checkpoints    []checkpointID // valid checkpoints, in ascending order
	checkpointSize int64
	// completeFrom is the last entry of the oldest valid checkpoint. The cleaner has removed nothing
	// written after it.
	completeFrom uint64
	found        []*foundSegment
	sealed       []*sealedSegment
	nextID       uint64
	lastSeq      uint64 // last entry in the segments read so far
	ops          []appliedOp
}

type foundSegment struct {
	name     string
	header   segment.Header
	headErr  error // the header is corrupt, missing, or does not match the file name
	misnamed bool  // the header does not match the file name
	size     int64
	index    *segment.Sealed // nil: not sealed, or damaged
	indexErr error           // why index is nil
	cutShort bool            // the file is shorter than its end mark says
}

// entriesEnd returns where the entries end. For an unsealed file, it returns an upper bound.
func (g *foundSegment) entriesEnd() int64 {
	if g.index != nil {
		return int64(g.index.DataEnd)
	}
	return g.size
}

// isWhole reports whether an entry's metadata can be read and its batches match the metadata.
func isWhole(e *segment.Entry) bool {
	_, err := decodeEntry(e, nil)
	return err == nil
}

func (r *recovery) run() error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return err
	}
	if slices.Contains(names, restoringName) {
		return &UnfinishedRestoreError{r.dir}
	}
	for _, name := range names {
		if strings.HasSuffix(name, tmpSuffix) && !isEndMark(name) || strings.HasSuffix(name, spareSuffix) {
			if err := r.discard(name, kindOfTemporary(name)); err != nil {
				return err
			}
		}
	}
	if err := r.loadCheckpoint(names); err != nil {
		return err
	}
	if err := r.findSegments(names); err != nil {
		return err
	}
	if err := r.checkEndMarks(names); err != nil {
		return err
	}
	for i, g := range r.found {
		if err := r.readSegment(i, g); err != nil {
			return err
		}
	}
	if r.endsEarly() || r.lastSeq == 0 && r.st.hasLocal() {
		if err := r.drop(Damage{File: r.dir, What: r.endMissing()}); err != nil {
			return err
		}
	}
	if r.repair {
		// Never reuse a sequence number, even if the latest checkpoint was lost.
		r.st.Seq = max(r.st.Seq, r.lastSeq)
		if err := r.dropUncovered(); err != nil {
			return err
		}
	}
	// This also persists any renames that the previous process did not sync, which we now depend on.
	return r.fs.SyncDir(r.dir)
}

// endsEarly reports whether the segments end before the loaded checkpoint because data was lost.
// The cleaner cannot be the cause, as it removes only entries up to completeFrom.
func (r *recovery) endsEarly() bool {
	return r.lastSeq < r.CheckpointSeq && r.completeFrom < r.CheckpointSeq
}

func (r *recovery) endMissing() string {
	return fmt.Sprintf("the checkpoint covers entries up to %d, but the segments end at entry %d: a segment file is missing or truncated",
		r.CheckpointSeq, r.lastSeq)
}

// drop records the damage during a repair. Otherwise it returns a *CorruptError.
func (r *recovery) drop(d Damage) error {
	if !r.repair {
		return &CorruptError{File: d.File, Pos: d.From, What: d.What}
	}
	r.Damage = append(r.Damage, d)
	return nil
}

func (r *recovery) damaged() bool { return len(r.Damage)+len(r.Lost) > 0 }

func (r *recovery) remove(name string) error {
	return r.fs.Remove(filepath.Join(r.dir, name))
}

// discard removes a file that the log does not need. A failure is fatal only during a repair, which
// must know the directory's exact contents.
func (r *recovery) discard(name string, kind fileKind) error {
	err := r.s.removeFile(name, kind)
	if err == nil || r.repair {
		return err
	}
	r.s.opts.log.Warnf("removing %s: %v; will retry", name, err)
	return nil
}

// loadCheckpoint loads the newest valid checkpoint.
func (r *recovery) loadCheckpoint(names []string) error {
	r.st = newState()
	ids := checkpointIDs(names)
	for _, id := range slices.Backward(ids) {
		name := checkpointName(id)
		st, size, err := openCheckpoint(r.fs, r.dir, id)
		if errors.Is(err, errBadCheckpoint) {
			r.BadCheckpoints = append(r.BadCheckpoints, fmt.Sprintf("%s: %v", name, err))
			r.s.opts.log.Warnf("%s: %v; using the previous checkpoint", name, err)
			continue
		}
		if err != nil {
			return fmt.Errorf("reading %s: %w", name, err)
		}
		if r.checkpoints == nil {
			r.st, r.CheckpointSeq, r.checkpointSize = st, id.seq, size
		}
		r.checkpoints = append(r.checkpoints, id)
		r.completeFrom = id.seq
		if len(r.checkpoints) == keptCheckpoints {
			break
		}
	}
	slices.Reverse(r.checkpoints)
	for _, id := range ids {
		if !slices.Contains(r.checkpoints, id) {
			if err := r.discard(checkpointName(id), checkpointFile); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkpointIDs returns the checkpoints among the files, in ascending order.
func checkpointIDs(names []string) (ids []checkpointID) {
	for _, name := range names {
		if id, ok := parseCheckpointName(name); ok {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, checkpointID.compare)
	return ids
}

func openCheckpoint(fsys vfs.FS, dir string, id checkpointID) (*state, int64, error) {
	f, err := fsys.Open(filepath.Join(dir, checkpointName(id)))
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, 0, err
	}
	st, err := readCheckpoint(f, size)
	if err == nil && st.Seq != id.seq {
		err = fmt.Errorf("%w: the contents are for entry %d, which does not match the file name", errBadCheckpoint, st.Seq)
	}
	return st, size, err
}

// findSegments reads the headers and indexes of all segment files, and removes files that the
// cleaner had already replaced when the process exited.
func (r *recovery) findSegments(names []string) error {
	var err error
	if r.found, err = findSegments(r.fs, r.dir, names); err != nil {
		return err
	}
	r.nextID = 1
	for _, g := range r.found {
		r.nextID = max(r.nextID, g.header.CoversTo+1)
	}
	if r.repair {
		if err := r.placeMisnamed(); err != nil {
			return err
		}
	}
	kept, syncNames := r.found[:0], sync.OnceValue(func() error { return r.fs.SyncDir(r.dir) })
	for _, g := range r.found {
		if by := supersededBy(r.found, g); by != nil {
			// The process may have exited before the replacement's directory entry was durable.
			if err := syncNames(); err != nil {
				return err
			}
			r.s.opts.log.Infof("removing %s, which %s replaces", g.name, by.name)
			if err := r.discard(g.name, harmless); err != nil {
				return err
			}
			r.s.leftovers.noteGeneration(g.header.Generation)
			continue
		}
		kept = append(kept, g)
	}
	r.found = kept
	return nil
}

// findSegments returns the segment files in the order of their ids.
func findSegments(fsys vfs.FS, dir string, names []string) ([]*foundSegment, error) {
	var found []*foundSegment
	for _, name := range names {
		id, generation, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		g, err := inspectSegment(fsys, dir, name)
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", name, err)
		}
		if g.headErr == nil && (g.header.ID != id || g.header.Generation != generation) {
			g.headErr, g.misnamed = fmt.Errorf("%w: the header is for segment %d, generation %d, which does not match the file name", segment.ErrBadHeader, g.header.ID, g.header.Generation), true
		}
		if g.headErr != nil && !g.misnamed {
			g.header = segment.Header{ID: id, CoversTo: id, Generation: generation, Salt: g.header.Salt}
		}
		found = append(found, g)
	}
	return found, nil // names are sorted, and so are ids
}

func inspectSegment(fsys vfs.FS, dir, name string) (*foundSegment, error) {
	f, err := fsys.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	g := &foundSegment{name: name}
	if g.size, err = f.Size(); err != nil {
		return nil, err
	}
	head := make([]byte, min(g.size, segment.HeaderSize))
	if err := segment.ReadFull(f, head, 0); err != nil {
		return nil, err
	}
	if g.header, g.headErr = segment.ParseHeader(head); errors.Is(g.headErr, segment.ErrVersion) {
		return nil, g.headErr
	}
	g.index, g.indexErr = segment.OpenSealed(f, g.size)
	if g.indexErr != nil && !errors.Is(g.indexErr, segment.ErrNotSealed) && !errors.Is(g.indexErr, segment.ErrBadIndex) {
		return nil, g.indexErr
	}
	if g.headErr != nil {
		g.header.Salt, _, err = segment.FindSalt(f, g.entriesEnd(), isWhole)
	}
	return g, err
}

// supersededBy returns the segment of a later generation that covers g, if there is one.
func supersededBy(all []*foundSegment, g *foundSegment) *foundSegment {
	for _, o := range all {
		if o != g && o.headErr == nil && o.index != nil && o.header.Generation > g.header.Generation && o.header.ID <= g.header.ID && g.header.ID <= o.header.CoversTo {
			return o
		}
	}
	return nil
}

// readSegment replays the entries after the checkpoint, and seals the segment.
func (r *recovery) readSegment(i int, g *foundSegment) error {
	if g.headErr != nil {
		unused, err := r.classifyBadHeader(i, g)
		if err != nil || unused {
			return err
		}
	}
	if known := max(r.completeFrom, r.lastSeq); g.header.Generation == 0 && g.header.PrevSeq > known {
		err := r.drop(Damage{File: g.name, What: fmt.Sprintf("the segment follows entry %d, but the earlier files end at entry %d: a segment is missing or truncated",
			g.header.PrevSeq, known)})
		if err != nil {
			return err
		}
	}
	if g.header.Generation > 0 && g.header.LastSeq > r.CheckpointSeq {
		err := r.drop(Damage{File: g.name, What: fmt.Sprintf("the segment was cleaned up to entry %d, but the newest good checkpoint ends at "+
			"%d: a checkpoint is lost; restore the directory from a backup",
			g.header.LastSeq, r.CheckpointSeq)})
		if err != nil {
			return err
		}
	}
	sound, err := r.verifyRecentIndex(i, g)
	if err != nil {
		return err
	}
	if sound && g.index.LastSeq <= r.CheckpointSeq && !r.repair {
		r.lastSeq = max(r.lastSeq, g.index.LastSeq)
		r.keep(g)
		return nil
	}
	return r.scan(i, g)
}

// classifyBadHeader decides whether a file without a valid header is unused or corrupt.
func (r *recovery) classifyBadHeader(i int, g *foundSegment) (unused bool, err error) {
	if unused, err = r.neverUsed(i, g); err != nil {
		return false, err
	}
	if unused {
		return true, r.remove(g.name)
	}
	if err := r.drop(Damage{g.name, 0, segment.HeaderSize, g.headErr.Error()}); err != nil {
		return false, err
	}
	g.guessHeader(r.lastSeq)
	return false, nil
}

// neverUsed reports whether a file without a valid header was preallocated and never held a
// confirmed write.
func (r *recovery) neverUsed(i int, g *foundSegment) (bool, error) {
	if g.misnamed || (g.index != nil || i < len(r.found)-1) && !r.restUnused(i) {
		return false, nil
	}
	// Entries covered by the oldest checkpoint are leftovers from before the file was recycled.
	proof, err := r.laterEntry(g, segment.HeaderSize-1, max(r.lastSeq, r.completeFrom))
	return proof == nil, err
}

// restUnused reports whether segment i and all later segments were preallocated but never used.
func (r *recovery) restUnused(i int) bool {
	for _, g := range r.found[i:] {
		if g.headErr == nil || g.index != nil {
			return false
		}
	}
	return true
}

// laterEntry looks past the invalid data at pos for an entry that was written after that data had
// been synced. Such an entry proves that the data is corrupt, and not just a torn write.
func (r *recovery) laterEntry(g *foundSegment, pos uint32, lastSeq uint64) (*segment.Entry, error) {
	f, err := r.fs.Open(filepath.Join(r.dir, g.name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var proof *segment.Entry
	sc := segment.NewScanner(f, g.header.Salt, pos, g.size)
	_, err = sc.Resync(lastSeq, func(e *segment.Entry) bool {
		if e.Kind != segment.KindTxn || e.Durable() <= lastSeq || !isWhole(e) {
			return false
		}
		proof = &segment.Entry{Seq: e.Seq, Pos: e.Pos}
		return true
	})
	return proof, err
}

func (r *recovery) keep(g *foundSegment) {
	r.sealed = append(r.sealed, &sealedSegment{header: g.header, name: g.name, size: g.size, index: g.index})
}

// scan reads a segment's entries and applies those after the checkpoint. At the end or at the first
// invalid entry, it decides whether the segment is intact, torn or corrupt.
func (r *recovery) scan(i int, g *foundSegment) error {
	f, err := r.fs.Open(filepath.Join(r.dir, g.name))
	if err != nil {
		return err
	}
	defer f.Close()
	end := g.entriesEnd()
	c := &collected{dropped: g.headErr != nil}
	sc := segment.NewScanner(f, g.header.Salt, segment.HeaderSize, end)
	for {
		bad, err := r.scanRun(sc, g, c)
		if err != nil {
			return err
		}
		if bad == nil && g.index != nil {
			break // reached the end of a sealed segment
		}
		verdict, err := r.judge(i, g, sc.Pos(), c.lastSeq, bad)
		if err != nil {
			return err
		}
		if verdict == nil {
			break
		}
		if !r.repair {
			return verdict
		}
		again, err := r.skip(sc, g, c, end, verdict)
		if err != nil {
			return err
		}
		if !again {
			break
		}
	}
	return r.sealFound(g, f, sc, c)
}

// collected is the result of scanning one segment.
type collected struct {
	locs              []segment.Loc
	firstSeq, lastSeq uint64
	dropped           bool    // part of the segment was dropped, even if only its header
	good              []Range // positions of the valid entries, if dropped is set
	runFrom           uint32
	shares            bool // an entry has a shared batch
	staged            bool // an entry has staged bytes, or points to them
}

// scanRun reads entries up to the first invalid one. bad is nil if it reaches the end.
func (r *recovery) scanRun(sc *segment.Scanner, g *foundSegment, c *collected) (bad error, err error) {
	c.runFrom = sc.Pos()
	if c.lastSeq == 0 {
		c.lastSeq = r.lastSeq
	}
	for {
		pos := sc.Pos()
		e, err := sc.Next()
		switch {
		case err == io.EOF || errors.Is(err, segment.ErrNoEntry):
			if g.index != nil && err != io.EOF {
				return err, nil
			}
			return nil, nil
		case errors.Is(err, segment.ErrBadEntry):
			return err, nil
		case err != nil:
			return nil, fmt.Errorf("reading %s: %w", g.name, err)
		}
		if r.ops, err = decodeEntry(&e, r.ops[:0]); isStagedReadError(err) {
			return nil, fmt.Errorf("reading %s: %w", g.name, err)
		} else if err != nil {
			sc.Rewind(pos)
			return err, nil
		}
		if e.Kind == segment.KindTxn {
			if e.Seq <= c.lastSeq && c.lastSeq != 0 && g.header.Generation == 0 {
				sc.Rewind(pos)
				return fmt.Errorf("entry %d follows entry %d", e.Seq, c.lastSeq), nil
			}
			if e.Seq > r.CheckpointSeq {
				if err := r.replay(g, &e); err != nil {
					return nil, err
				}
			}
			if c.firstSeq == 0 {
				c.firstSeq = e.Seq
			}
			c.lastSeq = max(c.lastSeq, e.Seq)
		}
		c.locs = appendLocs(c.locs, r.ops)
		c.staged = c.staged || e.Kind == segment.KindStaged
		for i := range r.ops {
			o := &r.ops[i]
			c.shares = c.shares || o.Shared
			c.staged = c.staged || o.Kind == machine.OpAppend && o.pos < e.Pos
		}
	}
}

func appendLocs(locs []segment.Loc, ops []appliedOp) []segment.Loc {
	for i := range ops {
		if o := &ops[i]; o.Kind == machine.OpAppend {
			locs = append(locs, locOf(o.Shard, o.base, o.Batch, o.pos))
		}
	}
	return locs
}

// judge classifies an invalid entry or the end of an unsealed segment. It returns nil if nothing
// after that point was confirmed, or if only sealing was interrupted. Anything else is corruption.
func (r *recovery) judge(i int, g *foundSegment, pos uint32, lastSeq uint64, bad error) (*CorruptError, error) {
	what := "the entries end here"
	if bad != nil {
		what = bad.Error()
	}
	damage := func(why string, args ...any) (*CorruptError, error) {
		return &CorruptError{File: g.name, Pos: int64(pos), What: what + ", but " + fmt.Sprintf(why, args...)}, nil
	}
	if g.index != nil {
		return damage("the sealed segment's entries should continue to position %d", g.index.DataEnd)
	}
	if i+1 < len(r.found) && !r.restUnused(i+1) {
		next := r.found[i+1]
		if next.headErr == nil && next.header.Generation == 0 && next.header.PrevSeq == lastSeq {
			return nil, nil // the entries are complete, and only the index is not
		}
		if next.headErr == nil && errors.Is(g.indexErr, segment.ErrNotSealed) || next.headErr != nil {
			return damage("the next segment follows entry %d, while this one ends at entry %d", next.header.PrevSeq, lastSeq)
		}
		return damage("the index is damaged, so the segment's true end is unknown")
	}
	if g.header.Generation > 0 {
		return damage("this cannot be a torn write, because the cleaner wrote the file atomically")
	}
	if lastSeq < r.CheckpointSeq {
		return damage("the checkpoint covers entries up to %d, while this segment ends at entry %d", r.CheckpointSeq, lastSeq)
	}
	proof, err := r.laterEntry(g, pos, lastSeq)
	if err != nil {
		return nil, err
	}
	if proof != nil {
		return damage("entry %d at position %d was written after this data was synced, so this is not a torn write", proof.Seq, proof.Pos)
	}
	if bad != nil && !errors.Is(bad, io.EOF) && !g.cutShort {
		r.TornFile, r.TornAt = g.name, int64(pos)
	}
	return nil, nil
}
