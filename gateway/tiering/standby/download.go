package standby

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"strings"

	"github.com/polylog-broker/polylog/logstore/bucket/pieces"
	"github.com/polylog-broker/polylog/logstore/datadir"
	"github.com/polylog-broker/polylog/logstore/segment"
	"github.com/polylog-broker/polylog/logstore/vfs"
	"github.com/polylog-broker/polylog/viewlayer/tier"
)

// errDiffers means that a file cannot be extended in place. Each node of a cluster has different
// bytes under the same file name.
var errDiffers = errors.New("the file differs from that of the current snapshot")

// download writes the files of a snapshot, and commits it. The staged files of a failed download
// stay, so that a follower catches up even if each snapshot expires while it is downloaded.
func (f *Follower) download(ctx context.Context, s *tier.Snapshot) error {
	if err := checkFiles(s); err != nil {
		return err
	}
	current, wanted := sizesOf(f.Current()), sizesOf(s)
	if err := f.dir.removeStaged(func(name string) bool { return wanted[name] > 0 }); err != nil {
		return err
	}
	maps.DeleteFunc(f.verified, func(name string, _ []pieces.Piece) bool { return wanted[strings.TrimSuffix(name, stagedSuffix)] == 0 })
	if err := f.dir.mark(datadir.Restoring); err != nil {
		return err
	}
	staged, done, total := map[string]bool{}, int64(0), s.Bytes()
	filled := map[string][]pieces.Piece{}
	for _, file := range s.Files {
		all, progress := pieces.File(file).Split(), func(end int64) { f.opts.Progress(done+end, total) }
		err := errDiffers
		if size := current[file.Name]; 0 < size && size <= file.Size {
			err = f.fill(ctx, file.Name, all, size, progress)
		}
		if staged[file.Name] = errors.Is(err, errDiffers); staged[file.Name] {
			err = f.fill(ctx, file.Name+stagedSuffix, all, 0, progress)
		}
		if err != nil {
			return err
		}
		filled[file.Name] = all
		done += file.Size
	}
	if err := f.dir.removeStaged(func(name string) bool { return staged[name] }); err != nil {
		return err
	}
	clear(f.verified) // a commit that fails may still take effect
	if err := f.dir.commit(s); err != nil {
		return err
	}
	f.verified = filled
	return nil
}

// fill durably writes the pieces of a file. The first inUse bytes belong to the current snapshot.
// If they would have to change, fill returns errDiffers.
func (f *Follower) fill(ctx context.Context, name string, all []pieces.Piece, inUse int64, progress func(end int64)) error {
	info, err := f.dir.fs.Stat(f.dir.path(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	} else if info.Size < inUse {
		return errDiffers
	}
	n, known := 0, f.verified[name]
	for n < min(len(all), len(known)) && all[n] == known[n] && all[n].End() <= info.Size {
		n++
	}
	if n == len(all) && info.Size == pieces.End(all) {
		return nil
	}
	delete(f.verified, name)
	file, err := f.dir.openOrCreate(name)
	if err != nil {
		return err
	}
	for ; n < len(all); n++ {
		if err = f.fillPiece(ctx, file, all[n], info.Size, inUse); err != nil {
			break
		}
		progress(all[n].End())
	}
	if failed := closeAt(file, max(pieces.End(all[:n]), inUse)); failed != nil {
		// After a failed fsync, reading the bytes back does not prove that the disk has them.
		return errors.Join(failed, f.dir.shorten(name, inUse))
	}
	f.verified[name] = all[:n]
	return err
}

// fillPiece downloads a piece, unless the file of the given size has it already.
func (f *Follower) fillPiece(ctx context.Context, file vfs.File, p pieces.Piece, size, inUse int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if int64(len(f.local)) < p.Length {
		f.local, f.remote = make([]byte, p.Length), make([]byte, p.Length)
	}
	overlap := func(end int64) int64 { return min(max(end-p.Offset, 0), p.Length) }
	local, remote, kept := f.local[:overlap(size)], f.remote[:p.Length], overlap(inUse)
	if len(local) > 0 {
		if err := segment.ReadFull(file, local, p.Offset); err != nil {
			return err
		}
	}
	if len(local) == len(remote) && pieces.Digest(local) == p.Digest {
		return nil
	} else if kept == p.Length {
		return errDiffers
	}
	if err := pieces.Download(ctx, f.opts.Bucket, f.opts.Cluster, p.Digest, remote); err != nil {
		return err
	}
	f.downloaded.Add(p.Length)
	if !bytes.Equal(local[:kept], remote[:kept]) {
		return errDiffers
	}
	_, err := file.WriteAt(remote[kept:], p.Offset+kept)
	return err
}
