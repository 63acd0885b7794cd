package logstore

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// keptCheckpoints is how many valid checkpoints are retained. If the newest is corrupt, recovery
// replays from the previous one.
const keptCheckpoints = 2

// checkpointID identifies a checkpoint by its last transaction. The copy number distinguishes
// checkpoints of the same state.
type checkpointID struct {
	seq  uint64
	copy uint32
}

func (a checkpointID) compare(b checkpointID) int {
	if c := cmp.Compare(a.seq, b.seq); c != 0 {
		return c
	}
	return cmp.Compare(a.copy, b.copy)
}

// checkpoints tracks the checkpoint files, and when the next checkpoint is due.
type checkpoints struct {
	kick chan struct{}

	mu     sync.Mutex     // held while writing a checkpoint
	kept   []checkpointID // ascending
	size   int64          // bytes in the newest checkpoint
	logged int64          // counters.logBytes at the newest checkpoint
	// newestLocalStarts is nil until this process has written a checkpoint with a manifest.
	newestLocalStarts *keptLocalStarts
	ofSnapshot        *checkpointID

	// released holds the oldest checkpoint's local start offsets. The cleaner may drop local records
	// below them.
	released atomic.Pointer[keptLocalStarts]

	newest atomic.Uint64
	oldest atomic.Uint64 // entries up to here may be cleaned; 0 until keptCheckpoints exist
}

func (c *checkpoints) wake() {
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// checkpointDue reports whether enough was logged since the last checkpoint. The threshold keeps
// recovery short, and grows with the state so that a large state is not rewritten too often.
func (s *Store) checkpointDue() bool {
	c := &s.checkpoints
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.stats.logBytes.Load()-c.logged >= max(s.opts.CheckpointBytes, 8*c.size)
}

// checkpointLoop takes checkpoints when they are due, or when cleaning waits for one.
func (s *Store) checkpointLoop() {
	defer s.tasks.Done()
	outcomes := retryLog{s: s, task: "taking a checkpoint", meanwhile: "old segments are kept until a checkpoint succeeds"}
	for {
		select {
		case <-s.stopTasks:
			return
		case <-s.checkpoints.kick:
		}
		if s.Failure() != nil {
			return
		}
		waited := s.cleaner.waitsForCheckpoint.Swap(false)
		if !waited && !s.checkpointDue() {
			continue
		}
		err := s.takeCheckpoint()
		outcomes.note(err)
		s.cleaner.wake()
		if err == nil {
			continue
		}
		pause := failurePause // avoid a busy loop: the cleaner asks again at once
		if vfs.IsNoSpace(err) {
			pause = cleanInterval
		}
		select {
		case <-s.stopTasks:
		case <-time.After(pause):
		}
	}
}

// Checkpoint writes a checkpoint now, so that the next startup replays only later entries.
func (s *Store) Checkpoint() error { return s.takeCheckpoint() }

func (s *Store) takeCheckpoint() error { return s.writeCheckpointNow(false) }

// writeCheckpointNow checkpoints the current state. If always is set, it writes a file even if the
// retained checkpoints already hold that state.
func (s *Store) writeCheckpointNow(always bool) error {
	c := &s.checkpoints
	c.mu.Lock()
	defer c.mu.Unlock()
	logged := s.stats.logBytes.Load()
	s.mu.Lock()
	st := s.st.snapshot()
	s.mu.Unlock()
	_, err := s.keepCheckpoint(st, logged, always)
	return err
}

// keepCheckpoint writes a checkpoint of st, unless enough exist already. logged is the value of
// counters.logBytes when st was captured. The log is synced first, so that a checkpoint is never
// ahead of it. The caller must hold checkpoints.mu.
func (s *Store) keepCheckpoint(st *state, logged int64, always bool) (id checkpointID, err error) {
	c := &s.checkpoints
	id.seq = st.Seq
	if err := s.leftovers.clear(checkpointFile); err != nil {
		return id, err
	}
	c.publish() // an earlier call skipped this if its removal failed
	if n := len(c.kept); n > 0 && c.kept[n-1].seq == st.Seq {
		if n >= keptCheckpoints && c.kept[0].seq == st.Seq && !always && !s.localStartsNeedCheckpoint(st) {
			return c.kept[n-1], nil
		}
		id.copy = c.kept[n-1].copy + 1 // a second copy lets the older checkpoint be removed
	}
	if err := s.durable(st.Seq); err != nil {
		return id, err
	}
	size, err := s.storeCheckpoint(id, st)
	if vfs.IsNoSpace(err) && len(c.kept) == keptCheckpoints {
		// Remove the older checkpoint to free space. Without a new checkpoint nothing can be
		// cleaned, and the disk would stay full.
		if err := s.removeIfExists(checkpointName(c.kept[0])); err != nil {
			return id, err
		}
		c.kept = c.kept[1:]
		size, err = s.storeCheckpoint(id, st)
	}
	if err != nil {
		return id, err
	}
	c.kept = append(c.kept, id)
	c.size, c.logged = size, logged
	if len(c.kept) > keptCheckpoints {
		surplus := checkpointName(c.kept[0])
		c.kept = c.kept[1:]
		if err := s.removeFile(surplus, checkpointFile); err != nil {
			return id, err
		}
	}
	c.publish()
	s.keepLocalStarts(st)
	s.stats.checkpoints.Add(1)
	s.stats.checkpointBytes.Store(size)
	s.cleaner.wake() // the removed checkpoint may have blocked cleaning
	return id, nil
}

// publish updates newest and oldest, which other goroutines read without the lock.
func (c *checkpoints) publish() {
	if n := len(c.kept); n > 0 {
		c.newest.Store(c.kept[n-1].seq)
		if n >= keptCheckpoints {
			c.oldest.Store(c.kept[0].seq)
		}
	}
}

// durable waits until the log is synced up to seq, which must already be ordered. It also polls
// durableSeq, because its sync request may be queued behind an entry that is waiting for the caller
// to free disk space.
func (s *Store) durable(seq uint64) error {
	if s.durableSeq.Load() >= seq {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	synced := make(chan error, 1)
	go func() { synced <- s.Sync(ctx) }()
	for s.durableSeq.Load() < seq {
		select {
		case err := <-synced:
			return err
		case <-time.After(fullRetry):
		}
	}
	return nil
}

// storeCheckpoint atomically writes a checkpoint file.
func (s *Store) storeCheckpoint(id checkpointID, st *state) (size int64, err error) {
	err = s.replaceFile(checkpointName(id), func(f vfs.File) (err error) {
		size, err = writeCheckpoint(f, st)
		return err
	})
	return size, err
}
