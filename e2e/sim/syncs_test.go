package sim

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/bucket"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// These tests lie here because those of the log are built without the overlay.

func newFolder(t *testing.T, name string) string {
	dir := filepath.Join(t.TempDir(), name)
	must(0, os.MkdirAll(dir, 0o700))
	return dir
}

// A process that was killed may have made "a", so its name is synced too.
func TestARealDirectoryIsDurableWithAllAboveIt(t *testing.T) {
	simulated(t)
	dir := filepath.Join(newFolder(t, "root/a"), "b/c")
	ExpectSyncs(t, func() error { return vfs.OS.MkdirAll(dir) }, "root: a", "a: b", "b: c")
}

func TestAnObjectInADirectoryIsDurableBeforeAndAfterItGetsItsName(t *testing.T) {
	simulated(t)
	d := bucket.NewDir(newFolder(t, "mount"))
	must(0, d.Init(t.Context()))
	ExpectSyncs(t, func() error { return d.Put(t.Context(), "objects/first", []byte("12345")) },
		"mount: .polylog-bucket objects", "first.partial-*: 5 bytes", "objects: first")
}

// The file "restoring" keeps a part of the copy from being opened.
func TestACopiedLogIsMarkedDurablyUntilItIsWhole(t *testing.T) {
	simulated(t)
	dir := newFolder(t, "root/log")
	fill := func() error { return os.WriteFile(filepath.Join(dir, "copy"), nil, 0o600) }
	ExpectSyncs(t, func() error { return logstore.RestoreCopy(dir, fill) },
		"root: log", "restoring: 0 bytes", "log: lock restoring", "log: lock restoring", "log: copy lock")
}
