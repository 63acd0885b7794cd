package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/restored"
)

// withDirectoryAdvice adds the remedy to an error about an unusable data directory. It returns
// other errors unchanged.
func withDirectoryAdvice(dir string, err error) error {
	const another = "name another directory with --data"
	switch {
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w; mount the data directory writable, or %s", err, another)
	case errors.Is(err, syscall.ENOTDIR):
		return fmt.Errorf("%w; %s", err, another)
	case errors.Is(err, fs.ErrPermission):
		remedy := "make that user the owner of " + dir + " and its files"
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			// Suggest no command for an existing directory, because it may be a system directory.
			quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
			remedy = fmt.Sprintf("create it with: sudo install -d -m 700 -o %d %s", os.Geteuid(), quoted)
		}
		return fmt.Errorf("%w; the broker's user (uid %d) must be able to reach, read and write the data directory: %s, or %s",
			err, os.Geteuid(), another, remedy)
	}
	return err
}

// lockedError returns an error that names the process that holds the data directory's lock.
func lockedError(dir string) error {
	return &LockedError{dir, cmp.Or(lockHolder(cluster.OrderDir(dir)), lockHolder(dir))}
}

// detach disconnects a node's log from its replicated log, before a single node writes to it.
func (g *Gateway) detach(ctx context.Context, dir string) error {
	wasSetAside := strings.HasPrefix(filepath.Base(dir), datadir.AsidePrefix) // no node will use it again
	if !g.opts.Config.Cluster.ServeAlone && !wasSetAside && cluster.IsAttached(g.store) {
		return fmt.Errorf("the log in %s belongs to a cluster, and a standalone broker would not replicate its "+
			"writes: start with the cluster.* settings. If the cluster is permanently lost, run "+
			"'polylog cluster recover -apply' on the directory, or set cluster.serve_alone", dir)
	}
	wasClustered, err := cluster.Detach(ctx, g.store, dir)
	if err != nil {
		return g.openError(dir, err)
	}
	if wasClustered {
		g.log.Warn("serving a cluster node's log as a standalone broker: writes will never reach "+
			"the cluster. If this is a mistake, restart with the cluster.* settings; the "+
			"node then sets this log aside and copies another node's", zap.String("dir", dir))
	}
	return nil
}

// These constants limit the search below a data directory, which may be the root of a large tree.
const (
	searchDepth   = 4
	searchFolders = 500
	searchEntries = 1000 // per folder
)

// checkNotAboveALog refuses to create an empty log in a directory that contains a backup. `cp -R`
// copies a backup one level too deep if the data directory exists. Any other log below the
// directory may be another broker's, so it is only mentioned.
func checkNotAboveALog(dir string, log *zap.Logger) error {
	if logstore.CheckHoldsLog(dir) == nil {
		return nil
	}
	for _, below := range logsBelow(dir) {
		if restored.IsMarked(below) {
			return fmt.Errorf("the data directory %s has no log, but %s holds a backup: move the backup out "+
				"of the data directory, then restore it with 'polylog restore'", dir, below)
		}
		log.Warn("the data directory has no log; ignoring the log found in a subdirectory", zap.String("folder", below))
	}
	return nil
}

// logsBelow returns the subfolders that hold a log, nearest first.
func logsBelow(dir string) (logs []string) {
	level, left := []string{dir}, searchFolders
	for range searchDepth {
		var next []string
		for _, parent := range level {
			for _, folder := range foldersIn(parent) {
				if left == 0 {
					return logs
				}
				left--
				if logstore.CheckHoldsLog(folder) == nil {
					logs = append(logs, folder)
				} else {
					next = append(next, folder)
				}
			}
		}
		level = next
	}
	return logs
}

// foldersIn lists a directory's subfolders, except symbolic links and those that a node set aside.
func foldersIn(dir string) (folders []string) {
	d, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil // the log reports a data directory that cannot be read
	}
	defer d.Close()                        // nothing was written
	entries, _ := d.ReadDir(searchEntries) // ReadDir returns the entries that it read before an error
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), datadir.AsidePrefix) {
			folders = append(folders, filepath.Join(dir, e.Name()))
		}
	}
	return folders
}
