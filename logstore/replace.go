package logstore

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// replaceFile writes a file under a temporary name, syncs it, and durably renames it. Only one
// goroutine at a time may write files with the same extension.
func (s *Store) replaceFile(name string, write func(f vfs.File) error) error {
	temporary := name + tmpSuffix
	if err := s.leftovers.clear(kindOfTemporary(temporary)); err != nil {
		return err
	}
	err := s.writeFile(filepath.Join(s.dir, temporary), write)
	if err == nil {
		err = s.fs.Rename(filepath.Join(s.dir, temporary), filepath.Join(s.dir, name))
	}
	if err == nil {
		return s.fs.SyncDir(s.dir)
	}
	if err := s.removeFile(temporary, kindOfTemporary(temporary)); err != nil {
		s.opts.log.Warnf("removing the unfinished file %s: %v", temporary, err)
	}
	return err
}

func kindOfTemporary(name string) fileKind {
	switch {
	case strings.HasSuffix(name, checkpointSuffix+tmpSuffix):
		return checkpointFile
	case strings.HasSuffix(name, segmentSuffix+tmpSuffix):
		return unfinishedCopy
	}
	return harmless
}

// writeFile creates a file, fills it by calling write, and syncs it.
func (s *Store) writeFile(path string, write func(f vfs.File) error) error {
	f, err := s.fs.Create(path)
	if err != nil {
		return err
	}
	if err = write(writebackFile{f}); err == nil {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
