package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

const (
	// markerName is the marker file that distinguishes a bucket from an empty mount point.
	markerName = ".polylog-bucket"
	markerText = "This directory holds records of Polylog. Keep this file.\n"
	// pieceSize is how much is copied at a time between the caller's memory and a file.
	pieceSize = 256 << 10
	// listStep is how many names are read from a directory at a time.
	listStep = 512
)

// Dir is a bucket in a directory, usually a mounted one. Each object is a file. A pending or
// interrupted Put appears in listings as the object's name plus a suffix.
type Dir struct {
	root  string
	calls chan struct{} // semaphore for file system calls
}

// NewDir returns the bucket in the directory. It fails with ErrNoBucket until someone has called
// Init for that directory, and whenever the directory is missing or unmounted.
func NewDir(root string) *Dir { return &Dir{root: root, calls: make(chan struct{}, callsMax)} }

// Init marks the directory as a bucket. The directory must exist.
func (d *Dir) Init(ctx context.Context) error {
	return d.detach(ctx, "init", "", func(c *call) error {
		if _, err := os.Stat(d.root); errors.Is(err, fs.ErrNotExist) || d.checkMarker() == nil {
			return d.checkMarker()
		}
		return d.write(c, markerName, []byte(markerText))
	})
}

func (d *Dir) file(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// checkMarker returns nil if the directory is a bucket.
func (d *Dir) checkMarker() error {
	_, err := os.Stat(d.file(markerName))
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(d.root); err != nil {
		return fmt.Errorf("%w: the directory %s does not exist", ErrNoBucket, d.root)
	}
	return fmt.Errorf("%w: the directory %s has no file %s; is it mounted?", ErrNoBucket, d.root, markerName)
}

// Put implements Bucket.
func (d *Dir) Put(ctx context.Context, name string, data []byte) error {
	return d.detach(ctx, "put", name, func(c *call) error {
		if err := CheckName(name); err != nil {
			return err
		}
		if err := d.checkMarker(); err != nil {
			return err
		}
		if err := d.makeFolder(path.Dir(name)); err != nil {
			return err
		}
		return d.write(c, name, data)
	})
}

// makeFolder durably creates a folder below the root, but never the root itself. It syncs even if
// the folder exists, because its creator may not have synced it yet.
func (d *Dir) makeFolder(name string) error {
	if name == "." {
		return nil
	}
	if err := d.makeFolder(path.Dir(name)); err != nil {
		return err
	}
	if err := os.Mkdir(d.file(name), 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(d.file(path.Dir(name)))
}

func syncFolder(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// write writes and syncs a temporary file, and then renames it.
func (d *Dir) write(c *call, name string, data []byte) error {
	partial := d.file(name) + ".partial-" + rand.Text()
	f, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	err = errors.Join(fill(c, f, data), f.Close())
	if err == nil {
		err = c.ctx.Err()
	}
	if err == nil {
		err = os.Rename(partial, d.file(name))
	}
	if err != nil {
		_ = os.Remove(partial) // a leftover file still appears in listings
		return err
	}
	return syncFolder(filepath.Dir(partial))
}

func fill(c *call, f *os.File, data []byte) error {
	piece := make([]byte, min(len(data), pieceSize))
	for len(data) > 0 {
		var n int
		if err := c.withCaller(func() { n = copy(piece, data) }); err != nil {
			return err
		}
		if _, err := f.Write(piece[:n]); err != nil {
			return err
		}
		data = data[n:]
	}
	return f.Sync()
}

// Get implements Bucket.
func (d *Dir) Get(ctx context.Context, name string, off int64, p []byte) (int, error) {
	got := 0
	err := d.detach(ctx, "get", name, func(c *call) error {
		if err := CheckName(name); err != nil {
			return err
		}
		f, err := os.Open(d.file(name))
		if errors.Is(err, fs.ErrNotExist) {
			if err = d.checkMarker(); err == nil {
				err = ErrNotFound
			}
		}
		if err != nil {
			return err
		}
		defer f.Close() // read-only, so the error is irrelevant
		piece := make([]byte, min(len(p), pieceSize))
		for got < len(p) {
			n, readErr := f.ReadAt(piece[:min(len(piece), len(p)-got)], off+int64(got))
			if err := c.withCaller(func() { got += copy(p[got:], piece[:n]) }); err != nil {
				return err
			}
			if readErr == io.EOF {
				break
			}
			if readErr != nil {
				return readErr
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return got, nil
}

// List implements Bucket.
func (d *Dir) List(ctx context.Context, prefix string, each func(Entry) error) error {
	var refused error
	err := d.detach(ctx, "list", prefix, func(c *call) error {
		if err := CheckPrefix(prefix); err != nil {
			return err
		}
		if err := d.checkMarker(); err != nil {
			return err
		}
		err := d.walk(prefix, func(e Entry) error {
			if err := c.withCaller(func() { refused = each(e) }); err != nil {
				return err
			}
			return refused
		})
		if err != nil {
			return err
		}
		return d.checkMarker() // a concurrent unmount would truncate the listing
	})
	if refused != nil {
		return refused
	}
	return err
}

func (d *Dir) walk(prefix string, each func(Entry) error) error {
	f, err := os.Open(d.file(prefix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close() // read-only, so the error is irrelevant
	for {
		files, err := f.ReadDir(listStep)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, file := range files {
			if err := d.visit(prefix, file, each); err != nil {
				return err
			}
		}
	}
}

func (d *Dir) visit(prefix string, file fs.DirEntry, each func(Entry) error) error {
	if strings.HasPrefix(file.Name(), ".") {
		return nil
	}
	if file.IsDir() {
		return d.walk(prefix+file.Name()+"/", each)
	}
	info, err := file.Info()
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was deleted meanwhile
	}
	if err != nil {
		return err
	}
	return each(Entry{Name: prefix + file.Name(), Size: info.Size()})
}

// Delete implements Bucket.
func (d *Dir) Delete(ctx context.Context, name string) error {
	return d.detach(ctx, "delete", name, func(*call) error {
		if err := CheckName(name); err != nil {
			return err
		}
		if err := os.Remove(d.file(name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return d.checkMarker()
	})
}
