package vfs

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Linker is an FS that supports hard links.
type Linker interface {
	// Link creates a hard link, which is durable after SyncDir on its directory.
	Link(old, new string) error
	// Links returns how many names a file has.
	Links(name string) (int, error)
}

func (osFS) Link(old, new string) error { return os.Link(old, new) }

func (osFS) Links(name string) (int, error) {
	var st unix.Stat_t
	if err := retry(func() error { return unix.Stat(name, &st) }); err != nil {
		return 0, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	return int(st.Nlink), nil
}

// Link implements Linker.
func (m *Mem) Link(old, new string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.find("link", old)
	if err != nil {
		return err
	}
	to, there, err := m.place("link", new)
	switch {
	case err != nil:
		return err
	case there != nil:
		return &fs.PathError{Op: "link", Path: new, Err: fs.ErrExist}
	case node.isDir():
		return &fs.PathError{Op: "link", Path: old, Err: syscall.EPERM}
	}
	node.extraLinks++
	m.relink(node, slot{}, to)
	return nil
}

// Links implements Linker.
func (m *Mem) Links(name string) (int, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	node, err := m.find("stat", name)
	if err != nil {
		return 0, err
	}
	return 1 + node.extraLinks, nil
}

// Link implements Linker. The hook sees it as the creation of the new name.
func (f *Fault) Link(old, new string) error {
	inner, links := f.inner.(Linker)
	if !links {
		return errors.ErrUnsupported
	}
	if err := f.ask(Op{Kind: OpCreate, Name: new}); err != nil {
		return err
	}
	return inner.Link(old, new)
}

// Links implements Linker.
func (f *Fault) Links(name string) (int, error) {
	if inner, links := f.inner.(Linker); links {
		return inner.Links(name)
	}
	return 0, errors.ErrUnsupported
}
