package server

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/polylog-broker/polylog/cluster"
	"github.com/polylog-broker/polylog/gateway/management/stats"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

// measuredFilesMax limits a measurement's time if the data directory holds many unrelated files.
const measuredFilesMax = 200_000

func (g *Gateway) diskFiles() *stats.DiskFiles {
	c, log := g.opts.Config, g.store.Stats()
	f := measureDirectory(c.Data)
	f.Size, _ = vfs.DiskSize(c.Data) // 0 means unknown
	f.Written, f.SealedLive, f.OpenMax = log.CopyBytes-log.CheckpointBytes, log.LiveBytes, c.Storage.SegmentBytes
	f.IsFull = log.DiskFull && g.node == nil // in a cluster, it may be another node's disk
	return f
}

// measureDirectory sums the disk space of the files by kind. See docs/internals/log-format.md for
// their names.
func measureDirectory(dir string) *stats.DiskFiles {
	f, linked, files := new(stats.DiskFiles), map[uint64]bool{}, 0
	// Errors are ignored, because a file that is deleted meanwhile takes no space. The walk visits the
	// segments first, so they count as such even if the replicated log has a hard link to it.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if files++; files > measuredFilesMax {
			return fs.SkipAll
		}
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil
		}
		stat := info.Sys().(*syscall.Stat_t)
		if stat.Nlink > 1 {
			if linked[stat.Ino] {
				return nil
			}
			linked[stat.Ino] = true
		}
		*partOf(f, name) += stat.Blocks * 512
		return nil
	})
	return f
}

// partOf returns the total that a file counts toward. The file's name is relative to the data
// directory.
func partOf(f *stats.DiskFiles, name string) *int64 {
	top, _, isNested := strings.Cut(name, "/")
	switch order := cluster.OrderDir(""); {
	case strings.HasPrefix(top, datadir.AsidePrefix):
		return &f.SetAside
	case name == datadir.Reserve || name == datadir.CleaningReserve || name == path.Join(order, datadir.Reserve):
		return &f.Reserves
	case top == order:
		return &f.Replicated
	case !isNested && (path.Ext(name) == datadir.SegmentSuffix || path.Ext(name) == datadir.SpareSuffix):
		return &f.Segments
	}
	return &f.Other
}
