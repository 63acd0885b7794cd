package logstore

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

// archiveBuffer is how much of an archive is copied at a time.
const archiveBuffer = 512 << 10

// WriteArchive writes the snapshot as a tar archive. The checkpoint comes last, so an archive that
// was truncated between two files cannot be mistaken for a complete one.
func (n *Snapshot) WriteArchive(w io.Writer) error {
	archive, buf := tar.NewWriter(w), make([]byte, archiveBuffer)
	for i, f := range slices.Backward(n.Files) {
		if err := archive.WriteHeader(&tar.Header{Name: f.Name, Size: f.Size, Mode: 0o600}); err != nil {
			return err
		}
		for off := int64(0); off < f.Size; off += archiveBuffer {
			part := buf[:min(archiveBuffer, f.Size-off)]
			if _, err := n.ReadAt(i, part, off); err != nil {
				return err
			}
			if _, err := archive.Write(part); err != nil {
				return err
			}
		}
	}
	return archive.Close()
}

// RestoreArchive restores a store into dir from an archive written by WriteArchive. It prepares dir
// as Restore does. After an error, dir cannot be opened.
func RestoreArchive(fsys vfs.FS, dir string, from io.Reader) error {
	r, err := Restore(fsys, dir)
	if err != nil {
		return err
	}
	if err = r.unpack(tar.NewReader(from)); err == nil {
		err = r.Finish()
	}
	if err != nil {
		return errors.Join(err, r.Abort())
	}
	return nil
}

func (r *Restoring) unpack(archive *tar.Reader) error {
	buf := make([]byte, archiveBuffer)
	for {
		f, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading the archive: %w", err)
		}
		file, err := r.Create(f.Name, f.Size)
		if err != nil {
			return err
		}
		for off := int64(0); off < f.Size; off += archiveBuffer {
			part := buf[:min(archiveBuffer, f.Size-off)]
			if _, err := io.ReadFull(archive, part); err != nil {
				return fmt.Errorf("reading %s from the archive: %w", f.Name, err)
			}
			if _, err := r.WriteAt(file, part, off); err != nil {
				return err
			}
		}
	}
}
