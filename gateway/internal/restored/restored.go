// Package restored marks a data directory whose log may lack what its broker once confirmed. The
// commands that make such a directory set the mark, and the next start acts on it and clears it. A
// copy that other tools have made is known by its Origin, and a snapshot is suspected by its
// Absence.
package restored

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// markName is an empty file, so a copy of the directory has the mark too.
const markName = "restored"

// Mark marks a directory, durably.
func Mark(dir string) error {
	if err := create(dir, markName); err != nil {
		return fmt.Errorf("marking %s as restored: %w", dir, err)
	}
	return nil
}

// create makes an empty file, durably. It follows no link.
func create(dir, name string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = vfs.OS.SyncDir(dir)
	}
	return err
}

// IsMarked reports whether a directory has the mark.
func IsMarked(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, markName))
	return err == nil
}

// Clear removes the mark, and the note of an absence.
func Clear(dir string) error {
	for _, name := range []string{absentName, markName} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
