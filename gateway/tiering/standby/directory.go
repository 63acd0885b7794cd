package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// An update has these steps. The directory can be a mount point, so it is never renamed itself.
//
//  1. The file datadir.Restoring keeps all releases from opening the log.
//  2. Files that have only grown are extended in place. Others are written with stagedSuffix.
//  3. The new list appears as nextList, which commits the update.
//  4. settle renames the staged files and the list, and removes all bytes that the list lacks.
//
// After a failure, settle alone undoes an update before step 3, and completes one after it.
const (
	// markName exists until a broker has promoted the directory.
	markName = "standby"
	// Opening a log removes all files that end in ".tmp". No list therefore outlives the state that it
	// describes, and settle cannot truncate anything that a broker of any release has written.
	currentList  = "standby-list.tmp"
	nextList     = "standby-next.tmp"
	partialList  = "standby-partial.tmp"
	stagedSuffix = ".staged.tmp"
)

var logFileName = regexp.MustCompile(`^[0-9a-f]{16}-[0-9]{1,10}\.(seg|ckpt)$`)

// IsStandby reports whether a follower has used the directory, and no broker has promoted it.
func IsStandby(dir string) bool { return directory{vfs.OS, dir}.has(markName) }

// directory is a standby's data directory. Its user holds the lock.
type directory struct {
	fs  vfs.FS
	dir string
}

func (d directory) path(name string) string { return filepath.Join(d.dir, name) }

func (d directory) has(name string) bool {
	_, err := d.fs.Stat(d.path(name))
	return err == nil
}

func (d directory) openOrCreate(name string) (vfs.File, error) {
	f, err := d.fs.OpenWrite(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return d.fs.Create(d.path(name))
	}
	return f, err
}

// mark creates an empty file durably.
func (d directory) mark(name string) error {
	f, err := d.openOrCreate(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.fs.SyncDir(d.dir))
}

// remove durably removes the given files, if they exist.
func (d directory) remove(names ...string) error {
	for _, name := range names {
		if err := d.fs.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.fs.SyncDir(d.dir)
}

// removeStaged removes the staged files, except those for which keep is true.
func (d directory) removeStaged(keep func(name string) bool) error {
	names, err := d.fs.List(d.dir)
	if err != nil {
		return err
	}
	return d.remove(slices.DeleteFunc(names, func(staged string) bool {
		name, isStaged := strings.CutSuffix(staged, stagedSuffix)
		return !isStaged || keep(name)
	})...)
}

// renameList makes all earlier renames durable, and then durably renames a list.
func (d directory) renameList(from, to string) error {
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	if err := d.fs.Rename(d.path(from), d.path(to)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.dir)
}

// commit performs step 3 of an update.
func (d directory) commit(s *tier.Snapshot) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	f, err := d.openOrCreate(partialList)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(text, 0)
	if err := errors.Join(err, closeAt(f, int64(len(text)))); err != nil {
		return err
	}
	return d.renameList(partialList, nextList)
}

// closeAt durably sets the size of a file, and closes it.
func closeAt(f vfs.File, size int64) error { return errors.Join(f.Truncate(size), f.Sync(), f.Close()) }

// readList returns nil if the list does not exist.
func (d directory) readList(name string) (*tier.Snapshot, error) {
	f, err := d.fs.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close() // it was only read
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	s := new(tier.Snapshot)
	if err = json.NewDecoder(io.NewSectionReader(f, 0, size)).Decode(s); err == nil {
		err = checkFiles(s)
	}
	if err != nil {
		return nil, fmt.Errorf("the standby's file list %s is unreadable (%w); run `polylog tier restore -follow` with a new directory", d.path(name), err)
	}
	return s, nil
}

// checkFiles refuses a list that does not describe a log, because its names become paths.
func checkFiles(s *tier.Snapshot) error {
	for i, f := range s.Files {
		if !logFileName.MatchString(f.Name) || strings.HasSuffix(f.Name, datadir.CheckpointSuffix) != (i == 0) || !pieces.File(f).IsValid() {
			return fmt.Errorf("the list has the invalid file %q", f.Name)
		}
	}
	if len(s.Files) == 0 || len(sizesOf(s)) < len(s.Files) {
		return errors.New("the list has no files, or names a file twice")
	}
	return nil
}

// sizesOf returns the sizes of a snapshot's files by name. s may be nil.
func sizesOf(s *tier.Snapshot) map[string]int64 {
	sizes := map[string]int64{}
	if s != nil {
		for _, f := range s.Files {
			sizes[f.Name] = f.Size
		}
	}
	return sizes
}

// settle performs step 4 of an update. It returns the directory's snapshot, or nil if the directory
// has no list.
func (d directory) settle() (*tier.Snapshot, error) {
	if err := d.completeCommit(); err != nil {
		return nil, err
	}
	s, err := d.readList(currentList)
	if s == nil {
		return nil, err
	}
	names, err := d.fs.List(d.dir)
	if err != nil {
		return nil, err
	}
	var obsolete []string
	sizes := sizesOf(s)
	for _, name := range names {
		if size, isListed := sizes[name]; isListed {
			err = errors.Join(err, d.shorten(name, size))
		} else if logFileName.MatchString(name) {
			obsolete = append(obsolete, name)
		}
	}
	if err := errors.Join(err, d.remove(obsolete...)); err != nil {
		return nil, err
	}
	return s, d.remove(datadir.Restoring)
}

func (d directory) completeCommit() error {
	// A killed process may have renamed a list without syncing it.
	if err := d.fs.SyncDir(d.dir); err != nil {
		return err
	}
	next, err := d.readList(nextList)
	if next == nil {
		return err
	}
	for _, f := range next.Files {
		if err := d.fs.Rename(d.path(f.Name+stagedSuffix), d.path(f.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.renameList(nextList, currentList)
}

func (d directory) shorten(name string, size int64) error {
	if info, err := d.fs.Stat(d.path(name)); err != nil || info.Size <= size {
		return err
	}
	f, err := d.fs.OpenWrite(d.path(name))
	if err != nil {
		return err
	}
	return closeAt(f, size)
}
