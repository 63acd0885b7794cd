package logstore

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/segment"
)

// replayProgress tracks a check's replay of the log. Replay starts from the older of the two
// retained checkpoints, and must reproduce the state of the newer one. Later entries are replayed
// as in Open.
type replayProgress struct {
	from   uint64          // sequence number of the older checkpoint
	ahead  *goodCheckpoint // the newer checkpoint; nil once replay reaches it
	broken string          // why replay cannot reach the newer checkpoint, or ""
	gap    bool            // entries may be missing before the next one
}

// goodCheckpoint is a checkpoint file that passed verification.
type goodCheckpoint struct {
	id   checkpointID
	hash uint64
}

// checkCheckpoints verifies all checkpoint files, and loads the second newest to start from.
func (c *checker) checkCheckpoints(names []string) error {
	var good []goodCheckpoint
	for _, id := range checkpointIDs(names) {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		st, size, err := openCheckpoint(c.fs, c.dir, id)
		if errors.Is(err, segment.ErrVersion) {
			return fmt.Errorf("%s: %w", filepath.Join(c.dir, checkpointName(id)), err)
		}
		c.report.Checkpoints = append(c.report.Checkpoints, CheckpointReport{checkpointName(id), id.seq, size, err == nil})
		c.addProgress(size)
		switch {
		case errors.Is(err, errBadCheckpoint):
			c.report.problem(checkpointName(id), 0, "%v", err)
		case err != nil:
			c.unreadable(checkpointName(id), 0, err)
		default:
			good = append(good, goodCheckpoint{id, st.Hash()})
		}
	}
	c.st = newState()
	n := len(good)
	if n == 0 {
		return nil
	}
	newest := good[n-1]
	c.CheckpointSeq, c.completeFrom = newest.id.seq, newest.id.seq
	if n == 1 {
		return c.loadState(newest)
	}
	older := good[n-2]
	if older.id.seq == newest.id.seq {
		if older.hash != newest.hash {
			c.report.problem(checkpointName(newest.id), 0, "state hash is %016x, but %s has %016x for the same entry %d",
				newest.hash, checkpointName(older.id), older.hash, newest.id.seq)
		}
		return c.loadState(newest)
	}
	c.completeFrom = older.id.seq
	c.replayed.from, c.replayed.ahead = older.id.seq, &newest
	return c.loadState(older)
}

func (c *checker) loadState(g goodCheckpoint) error {
	c.st = nil // avoid holding two states in memory
	st, _, err := openCheckpoint(c.fs, c.dir, g.id)
	if err != nil {
		return fmt.Errorf("reading %s a second time: %w", checkpointName(g.id), err)
	}
	c.st = st
	return nil
}

// replayChecked applies an entry that the state does not have yet.
func (c *checker) replayChecked(g *foundSegment, e *segment.Entry) error {
	l := &c.replayed
	if l.ahead != nil && e.Seq > l.ahead.id.seq {
		if err := c.compareCheckpoint(); err != nil {
			return err
		}
	}
	if e.Seq <= c.st.Seq {
		return nil
	}
	if l.gap && e.Seq > c.st.Seq+1 {
		c.interrupt(fmt.Sprintf("entries between %d and %d are missing", c.st.Seq, e.Seq))
	}
	l.gap = false
	if l.ahead != nil && l.broken != "" {
		return nil
	}
	err := c.replay(g, e)
	if corrupt, is := errors.AsType[*CorruptError](err); is {
		c.report.problem(corrupt.File, corrupt.Pos, "%s", corrupt.What)
		c.interrupt(fmt.Sprintf("entry %d cannot be applied", e.Seq))
		c.st.Seq = e.Seq
		return nil
	}
	return err
}

// interrupt records that entries are missing. The later entries are replayed as in a repair, so
// that the check can report what a repair would lose.
func (c *checker) interrupt(why string) {
	if c.replayed.ahead == nil {
		c.repair = true
	} else if c.replayed.broken == "" {
		c.replayed.broken = why
	}
}

// compareCheckpoint compares the replayed state with the newer checkpoint. If they differ, replay
// continues from the checkpoint's state.
func (c *checker) compareCheckpoint() error {
	l, newest := &c.replayed, *c.replayed.ahead
	l.ahead = nil
	name := checkpointName(newest.id)
	if l.broken == "" && c.st.Seq != newest.id.seq {
		l.broken = fmt.Sprintf("entries between %d and %d are missing", c.st.Seq, newest.id.seq)
	}
	if l.broken != "" {
		c.report.note("%s was not compared with the previous checkpoint, at entry %d: %s", name, l.from, l.broken)
	} else if hash := c.st.Hash(); hash != newest.hash {
		c.report.problem(name, 0, "replaying the log after entry %d gives state hash %016x, but this checkpoint has %016x", l.from, hash, newest.hash)
	} else {
		return nil
	}
	return c.loadState(newest)
}

// endReplay completes the replay, and reports the final sequence number and hash.
func (c *checker) endReplay() error {
	if c.replayed.ahead != nil {
		if err := c.compareCheckpoint(); err != nil {
			return err
		}
	}
	c.report.LastSeq, c.report.Hash = c.st.Seq, c.st.Hash()
	return nil
}
