package logstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Open opens or creates the store in opts.Dir. It loads the newest valid checkpoint and replays the
// later entries. A torn write at the end of the log was never confirmed, and is dropped. Any other
// damage returns a *CorruptError, unless opts.Repair is set. Store.Recovery reports the findings.
// Open returns vfs.ErrLocked if another store has the directory open.
func Open(opts Options) (*Store, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Store{
		opts: opts, fs: opts.FS, dir: opts.Dir,
		files:       newFileCache(opts.FS, opts.Dir, opts.OpenFiles),
		submitQueue: newSubmitQueue(), wide: semaphore.NewWeighted(wideWindow),
		lazy:   lazyRecords{syncNow: make(chan struct{}, 1)},
		groups: make(chan *group), ahead: make(chan *group), spare: make(chan *group, keptGroups),
		prepare: make(chan struct{}, 1), prepared: make(chan preparation, 1),
		seal: make(chan *openSegment, 1), sealFree: make(chan struct{}, 1),
		closing: make(chan struct{}), stopTasks: make(chan struct{}),
	}
	s.checkpoints.kick = make(chan struct{}, 1)
	s.cleaner.init(s)
	s.spares.s, s.packer.s = s, s
	s.pins.init(s)
	if err := s.fs.MkdirAll(s.dir); err != nil {
		return nil, fmt.Errorf("creating the log directory: %w", err)
	}
	if s.lock, err = s.fs.Lock(filepath.Join(s.dir, lockName)); err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("%s is in use: %w; stop the other process, or use another directory", s.dir, err)
		}
		return nil, fmt.Errorf("locking %s: %w", s.dir, err)
	}
	if err := s.start(); err != nil {
		s.files.close()
		return nil, errors.Join(err, s.lock.Close())
	}
	return s, nil
}

// start runs recovery and starts the background goroutines.
func (s *Store) start() error {
	r := &recovery{s: s, fs: s.fs, dir: s.dir, repair: s.opts.Repair}
	if err := r.run(); err != nil {
		return err
	}
	if s.opts.Bucket == nil && !s.opts.Offline {
		if n := r.st.remoteRecords(); n > 0 {
			return &NoBucketError{s.dir, n}
		}
	}
	s.Recovery = r.Recovery
	s.st, s.segs.sealed = r.st, r.sealed
	s.durableSeq.Store(s.st.Seq)
	s.visible.Store(uint64(at(r.nextID, 0)))
	s.checkpoints.kept, s.checkpoints.size = r.checkpoints, r.checkpointSize
	s.checkpoints.logged = -r.Recovery.ReplayedBytes
	s.checkpoints.publish()
	if s.leftovers.has(checkpointFile) { // a later recovery may replay from the leftover checkpoint
		s.checkpoints.oldest.Store(0)
	}

	if s.opts.Sequencer != nil {
		s.follower = newFollower(s, s.opts.Sequencer)
	}
	for range cap(s.spare) {
		s.spare <- &group{}
	}
	s.sealFree <- struct{}{}
	order := &orderer{s: s}
	switch err := s.holdReserve(); {
	case vfs.IsNoSpace(err):
		order.setDiskFull(err) // the returned error is also stored in order.full
		order.beginEmergency()
		s.cleaner.reserve.yield()
	case err != nil:
		return fmt.Errorf("reserving disk space in %s: %w", s.dir, err)
	}
	if s.opts.FreeMin > 0 {
		s.measureFreeSpace()
	}
	s.remote.start(s)
	w := &writer{s: s}
	s.logTasks.Add(4)
	go order.run()
	go w.run()
	go s.prepareLoop(r.nextID)
	go s.sealLoop()
	if r.damaged() {
		if err := s.commitRepair(); err != nil {
			return errors.Join(err, s.Close()) // Close ends the goroutines
		}
	}
	s.cleaner.reserve.review() // refill after a crash, before new files take the space
	s.tasks.Add(1)
	go s.cleaner.run()
	if s.opts.FreeMin > 0 {
		s.tasks.Add(1)
		go s.watchFreeSpace()
	}
	if s.opts.ScrubRate > 0 {
		s.tasks.Add(1)
		go s.scrubLoop()
	}
	if !s.opts.manualCheckpoints {
		s.tasks.Add(1)
		go s.checkpointLoop()
	}
	s.checkpoints.wake()
	if s.follower != nil {
		if err := s.opts.Sequencer.Attach(s); err != nil {
			close(s.follower.done) // the follower never started
			return errors.Join(fmt.Errorf("following the replicated log: %w", err), s.Close())
		}
		s.follower.start()
	}
	return nil
}

// commitRepair makes a repair permanent by replacing the old checkpoints, which still refer to the
// dropped data.
func (s *Store) commitRepair() error {
	c := &s.checkpoints
	c.mu.Lock()
	old := slices.Clone(c.kept)
	c.kept = nil
	c.mu.Unlock()
	if err := s.takeCheckpoint(); err != nil {
		return fmt.Errorf("writing the checkpoint after the repair: %w", err)
	}
	for _, id := range old {
		if id == c.kept[0] {
			continue
		}
		if err := s.removeIfExists(checkpointName(id)); err != nil {
			return fmt.Errorf("removing a checkpoint from before the repair: %w", err)
		}
	}
	return s.fs.SyncDir(s.dir)
}
