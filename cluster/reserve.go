package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// The embedded server cannot run on a full disk, and without the server no consumer can free space.
// So a file in OrderDir reserves disk space, which a node releases after a fault or at startup.
const (
	reserveFile = datadir.Reserve
	reserveMax  = 16 << 20
)

func (o *Options) reservePath() string { return filepath.Join(OrderDir(o.Dir), reserveFile) }

// releaseReserve reports whether there was a reserve to release.
func (p *Peer) releaseReserve() bool { return os.Remove(p.o.reservePath()) == nil }

// holdReserve creates the reserve if it is missing and would leave the disk well above its alarm
// limit. It releases the reserve if that is the only cause of an alarm and consumers have no
// backlog to drain.
func (n *Node) holdReserve() {
	path, size, freeSpace := n.o.reservePath(), min(reserveMax, defaultFreeMin(n.o.Dir)/2), n.store.FreeSpace()
	if freeSpace.Alarm && freeSpace.Free+size > freeSpace.Min+size/4 && n.store.Stats().CopyBytes < size {
		n.p.releaseReserve()
	}
	if _, err := os.Stat(path); len(n.o.External) > 0 || !errors.Is(err, fs.ErrNotExist) || freeSpace.Free < freeSpace.Min+size*3/2 {
		return
	}
	f, err := vfs.OS.Create(path)
	if err == nil {
		if err = errors.Join(f.Preallocate(size), f.Close()); err != nil {
			os.Remove(path) // if this fails, the empty file costs only one extra restart
		}
	}
	if err != nil {
		n.o.log.Warnf("cannot reserve disk space for the replicated log; will retry: %v", err)
	}
}
