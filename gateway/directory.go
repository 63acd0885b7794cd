package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/cluster"
)

// withDirectoryAdvice adds the remedy to an error that says that the data directory cannot be used.
// It returns other errors as they are.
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
			// An existing directory gets no command to paste: it may be one of the system's.
			quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
			remedy = fmt.Sprintf("create it with: sudo install -d -m 700 -o %d %s", os.Geteuid(), quoted)
		}
		return fmt.Errorf("%w; the broker's user (uid %d) must be able to reach, read and write the data directory: %s, or %s",
			err, os.Geteuid(), another, remedy)
	}
	return err
}

// lockedError names the process that has the data directory, as a node of a cluster or alone.
func lockedError(dir string) error {
	return &LockedError{dir, cmp.Or(lockHolder(cluster.OrderDir(dir)), lockHolder(dir))}
}

// detach takes a cluster's log out of its order, before a single node writes to it.
func (g *Gateway) detach(ctx context.Context, dir string) error {
	wasClustered, err := cluster.Detach(ctx, g.store, dir)
	if err != nil {
		return g.openError(dir, err)
	}
	if wasClustered {
		g.log.Warn("the log of a cluster is served alone, and what clients do here never reaches that cluster. "+
			"If that is a mistake, start again with the cluster.* settings: the node then sets this log aside "+
			"and copies another node's", zap.String("dir", dir))
	}
	return nil
}
