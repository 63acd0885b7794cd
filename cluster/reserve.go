package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// The embedded server cannot run on a full disk, and without it no consumer can make room. So a
// file in OrderDir reserves disk space, which a node releases after a fault or at a start.
const (
	reserveFile = "reserve"
	reserveMax  = 16 << 20
)

func (o *Options) reservePath() string { return filepath.Join(OrderDir(o.Dir), reserveFile) }

// releaseReserve reports whether there was a reserve to release.
func (p *Peer) releaseReserve() bool { return os.Remove(p.o.reservePath()) == nil }

// holdReserve makes the reserve if it is missing and the disk stays clear of its alarm with it.
func (n *Node) holdReserve() {
	path := n.o.reservePath()
	if _, err := os.Stat(path); len(n.o.External) > 0 || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	size, room := min(reserveMax, defaultFreeMin(n.o.Dir)/2), n.store.Room()
	if room.Free < room.Min+size+size/4 {
		return
	}
	f, err := vfs.OS.Create(path)
	if err == nil {
		if err = errors.Join(f.Preallocate(size), f.Close()); err != nil {
			os.Remove(path) //nolint:errcheck // an empty reserve only costs one start
		}
	}
	if err != nil {
		n.o.log.Warnf("reserving disk space for the order failed and is tried again: %v", err)
	}
}
