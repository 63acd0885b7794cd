package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// Check verifies the log in dir, which must not be open. It modifies only the lock file. A nil fsys
// means vfs.OS. If progress is not nil, it is called periodically with the bytes checked so far and
// the total.
//
// Check verifies checksums, the records inside batches, and the order of entries and files. It
// compares each index with its entries, and the newest checkpoint with a replay from the previous
// one. Each live offset must be in exactly one batch. As in Open, a torn write at the end of the
// log does not count as damage.
//
// Damage is listed in the report, and does not stop the check. An error means that the check could
// not run: the directory is missing, has no log, is in use or was written by a newer version, or
// ctx ended. Check needs as much memory as an open store, plus the index of one segment or of every
// damaged segment.
func Check(ctx context.Context, fsys vfs.FS, dir string, progress func(done, total int64)) (*Report, error) {
	if fsys == nil {
		fsys = vfs.OS
	}
	// Check this first, because locking creates a file.
	if err := holdsLog(fsys, dir); err != nil {
		return nil, err
	}
	lock, err := fsys.Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%s is in use: %w; stop the process that has it open, then check again", dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("locking %s: %w", dir, err)
	}
	files := newFileCache(fsys, dir, checkOpenFiles)
	c := &checker{
		recovery: recovery{s: &Store{files: files}, fs: fsys, dir: dir},
		ctx:      ctx, files: files, report: newReport(), progress: progress, damagedFiles: map[string]bool{},
	}
	err = c.run()
	files.close()
	if closeErr := lock.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, err
	}
	return c.report, nil
}

// checkOpenFiles is how many segment files stay open while their indexes are walked.
const checkOpenFiles = 64

// holdsLog returns a descriptive error if the directory contains no log.
func holdsLog(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no directory %s: %w", dir, err)
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		if isLogFile(name) {
			return nil
		}
	}
	return fmt.Errorf("%s holds no log: it has neither segment files nor checkpoints", dir)
}

// checker holds the state of one call to Check. It embeds recovery, but calls only its read-only
// methods.
type checker struct {
	recovery
	ctx    context.Context
	files  *fileCache
	report *Report

	progress    func(done, total int64)
	done, total int64
	reported    int64 // value of done at the last progress call

	replayed     replayProgress
	damagedFiles map[string]bool // files that may have held the missing live records
	rebuilt      int64           // bytes of the indexes that were rebuilt in memory
	uncovered    bool            // rebuilt exceeded maxRebuilt, so skip checkCoverage
	missed       bool            // a file with live records was reported missing
}

func (c *checker) run() error {
	names, err := c.fs.List(c.dir)
	if err != nil {
		return err
	}
	c.reportOtherFiles(names)
	if err := c.findAll(names); err != nil {
		return err
	}
	if err := c.checkCheckpoints(names); err != nil {
		return err
	}
	for _, d := range c.lostEnds(names) {
		c.report.problem(d.File, d.From, "%s", d.What)
	}
	for i, g := range c.found {
		if err := c.checkSegment(i, g); err != nil {
			return err
		}
	}
	if err := c.endReplay(); err != nil {
		return err
	}
	if err := c.checkCoverage(); err != nil {
		return err
	}
	c.checkEnd()
	if err := c.measure(); err != nil {
		return err
	}
	c.addProgress(c.total - c.done)
	return nil
}

func (c *checker) reportOtherFiles(names []string) {
	for _, name := range names {
		switch {
		case isLogFile(name) || name == lockName || name == reserveName || name == cleaningReserveName || isEndMark(name):
		case name == restoringName:
			c.report.problem(name, 0, "the directory holds an incomplete copy of another log; restore it again")
		case strings.HasSuffix(name, tmpSuffix):
			c.report.note("%s was being written when the process ended; the next start removes it", name)
		case strings.HasSuffix(name, spareSuffix):
			c.report.note("%s is a spare segment file; the next start removes it", name)
		default:
			c.report.note("%s is not part of the log", name)
		}
	}
}

// findAll reads the headers and indexes of the segment files, and totals the bytes to check.
func (c *checker) findAll(names []string) error {
	for i, name := range names {
		if _, is := parseCheckpointName(name); is {
			if info, err := c.fs.Stat(filepath.Join(c.dir, name)); err == nil {
				c.total += info.Size
			}
		}
		found, err := findSegments(c.fs, c.dir, names[i:i+1])
		if errors.Is(err, segment.ErrVersion) {
			return err
		}
		if err != nil {
			c.unreadable(name, 0, err)
		}
		c.found = append(c.found, found...)
	}
	sorted, copies := sortByHeader(c.found)
	for _, g := range copies {
		c.report.problem(g.name, 0, "%v; another file holds the same segment", g.headErr)
	}
	c.found = sorted
	kept := make([]*foundSegment, 0, len(c.found))
	for _, g := range c.found {
		if by := supersededBy(c.found, g); by != nil {
			c.report.Replaced++
			c.report.note("%s is left over: %s replaces it; the next start removes it", g.name, by.name)
			continue
		}
		kept = append(kept, g)
		c.total += g.size
	}
	c.found = kept
	return nil
}

// unreadable reports a read error as a problem, and marks the file as damaged.
func (c *checker) unreadable(name string, pos int64, err error) {
	c.damagedFiles[name] = true
	c.report.problem(name, pos, "the file cannot be read: %v", err)
}

// progressBytes is the number of bytes checked between progress calls.
const progressBytes = 1 << 20

// addProgress adds bytes to the checked total, and calls progress when due.
func (c *checker) addProgress(bytes int64) {
	c.done += bytes
	if c.progress != nil && (c.done-c.reported >= progressBytes || c.done == c.total) {
		c.reported = c.done
		c.progress(c.done, c.total)
	}
}
