package cluster

import (
	"io"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// OrderDir returns the folder of a data directory that belongs to the embedded server.
func OrderDir(dir string) string { return filepath.Join(dir, "order") }

// lockDirectory reserves a data directory for this process, or fails with vfs.ErrLocked. The log's
// own lock is not enough, because the log is closed while the node waits for the others.
func lockDirectory(dir string) (io.Closer, error) {
	if err := logstore.CheckUnlocked(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(OrderDir(dir), 0o750); err != nil {
		return nil, err
	}
	return vfs.OS.Lock(filepath.Join(OrderDir(dir), "lock"))
}
