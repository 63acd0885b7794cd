package dryfs

import (
	"io"
	"sync"

	"github.com/polylog-broker/polylog/logstore/vfs"
)

const pageBytes = 64 << 10

// content is a file with its changes. A byte is that of its page if the page was written, otherwise
// that of the origin if it lies below fromOrigin, and otherwise zero.
type content struct {
	origin string // the path of the real file; empty for a new one

	mu         sync.Mutex
	fromOrigin int64
	size       int64
	pages      map[int64]*[pageBytes]byte // by number
}

type file struct {
	*content
	real vfs.File // nil without an origin
}

func (c *content) open() (_ vfs.File, err error) {
	f := file{content: c}
	if c.origin != "" {
		if f.real, err = vfs.OS.Open(c.origin); err != nil {
			return nil, err
		}
	}
	return f, nil
}

func (f file) ReadAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := int(max(min(int64(len(p)), f.size-off), 0))
	if err := f.read(p[:n], off); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// read fills p, also beyond the file's end. The caller holds the lock.
func (f file) read(p []byte, off int64) error {
	unchanged := max(min(int64(len(p)), f.fromOrigin-off), 0)
	if unchanged > 0 {
		if _, err := f.real.ReadAt(p[:unchanged], off); err != nil {
			return err
		}
	}
	clear(p[unchanged:])
	for at := off; at < off+int64(len(p)); at += pageBytes - at%pageBytes {
		if page := f.pages[at/pageBytes]; page != nil {
			copy(p[at-off:], page[at%pageBytes:])
		}
	}
	return nil
}

func (f file) WriteAt(p []byte, off int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pages == nil {
		f.pages = map[int64]*[pageBytes]byte{}
	}
	for n < len(p) {
		at := off + int64(n)
		page := f.pages[at/pageBytes]
		if page == nil {
			page = new([pageBytes]byte)
			if err := f.read(page[:], at-at%pageBytes); err != nil {
				return n, err
			}
			f.pages[at/pageBytes] = page
		}
		n += copy(page[at%pageBytes:], p[n:])
		f.size = max(f.size, off+int64(n))
	}
	return n, nil
}

func (f file) Truncate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size, f.fromOrigin = size, min(f.fromOrigin, size)
	for number, page := range f.pages {
		if kept := size - number*pageBytes; kept <= 0 {
			delete(f.pages, number)
		} else if kept < pageBytes {
			clear(page[kept:])
		}
	}
	return nil
}

func (f file) Preallocate(size int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = max(f.size, size)
	return nil
}

func (f file) Size() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.size, nil
}

func (f file) Sync() error { return nil }

func (f file) Close() error {
	if f.real == nil {
		return nil
	}
	return f.real.Close()
}
