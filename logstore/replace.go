package logstore

import (
	"path/filepath"
	"sync"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// unfinishedFiles are the temporary files of failed attempts, whose removal may have failed too.
type unfinishedFiles struct {
	mu    sync.Mutex
	names []string
}

// replaceFile writes a file under a temporary name, forces it to the disk and gives it its name, durably.
func (s *Store) replaceFile(name string, write func(f vfs.File) error) error {
	if err := s.removeUnfinished(); err != nil {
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
	s.unfinished.mu.Lock()
	defer s.unfinished.mu.Unlock()
	s.unfinished.names = append(s.unfinished.names, name+tmpSuffix)
	return err
}

// removeUnfinished must succeed before another attempt, or attempts would fill the disk.
func (s *Store) removeUnfinished() error {
	u := &s.unfinished
	u.mu.Lock()
	defer u.mu.Unlock()
	for ; len(u.names) > 0; u.names = u.names[1:] {
		if err := s.removeIfThere(u.names[0]); err != nil {
			return err
		}
	}
	return nil
}
