// Package restored marks data directories whose log may be missing confirmed writes. Commands that
// create one set the marker, and the next start handles and clears it. For unmarked directories,
// Origin detects a copy, and Absence detects a long downtime, which suggests a restored snapshot.
package restored

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// The markers are files, so a copy of the directory has them too.
const (
	markName = "restored"
	// sessionsName is the marker with which MQTT clients are not made to subscribe again.
	sessionsName = "restored-sessions"
	// resubscribeName is the opposite marker of earlier releases. It is only removed.
	resubscribeName = "restored-resubscribe"
	// recordedName replaces markName once the restore is handled. A cluster may have been created from
	// the log since, and would not recognize it after a second event.
	recordedName = "restored-recorded"
)

// Mark durably marks a directory as restored.
func Mark(dir string) error {
	if err := errors.Join(remove(dir, recordedName, resubscribeName, sessionsName), create(dir, markName)); err != nil {
		return fmt.Errorf("marking %s as restored: %w", dir, err)
	}
	return nil
}

// create durably creates an empty file. It follows no symbolic link.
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

// MarkSessionsPresent adds the marker with which MQTT clients are not made to subscribe again.
func MarkSessionsPresent(dir string) error { return create(dir, sessionsName) }

// MarkRecorded records that the restore is handled. It renames the marker, because a full disk may
// have no room for another file.
func MarkRecorded(dir string) error {
	if err := os.Rename(filepath.Join(dir, markName), filepath.Join(dir, recordedName)); err != nil {
		return err
	}
	return vfs.OS.SyncDir(dir)
}

// IsMarked reports whether a directory is marked as restored.
func IsMarked(dir string) bool { return IsPending(dir) || has(dir, recordedName) }

// IsPending reports whether a directory is marked as restored, but its log lacks the event.
func IsPending(dir string) bool { return has(dir, markName) }

// WantsResubscribe reports whether MarkSessionsPresent was not called.
func WantsResubscribe(dir string) bool { return !has(dir, sessionsName) }

func has(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

// Clear durably removes the markers and the record of a downtime.
func Clear(dir string) error {
	if err := remove(dir, absentName, recordedName, resubscribeName, sessionsName, markName); err != nil {
		return err
	}
	return vfs.OS.SyncDir(dir)
}

func remove(dir string, names ...string) error {
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
