package logstore

import (
	"fmt"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// replaceFile writes a file under a temporary name, forces it to the disk and gives it its name, durably.
// Only one goroutine at a time may write files with the same extension.
func (s *Store) replaceFile(name string, write func(f vfs.File) error) error {
	kind := filepath.Ext(name)
	if err := s.removeUnfinished(kind); err != nil {
		return err
	}
	path := filepath.Join(s.dir, name)
	err := s.writeFile(path+tmpSuffix, write)
	if err == nil {
		if err = s.fs.Rename(path+tmpSuffix, path); err == nil {
			return s.fs.SyncDir(s.dir)
		}
		s.fs.Remove(path + tmpSuffix) // the next attempt reports a failure
	}
	s.unfinished.Store(kind, name+tmpSuffix)
	return err
}

// removeUnfinished must succeed before another attempt at that kind of file, or attempts would fill
// the disk.
func (s *Store) removeUnfinished(kind string) error {
	name, found := s.unfinished.Load(kind)
	if !found {
		return nil
	}
	if err := s.removeIfThere(name.(string)); err != nil {
		return fmt.Errorf("removing the unfinished file %s: %w", name, err)
	}
	s.unfinished.Delete(kind)
	return nil
}
