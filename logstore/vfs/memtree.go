package vfs

import (
	"io/fs"
	"iter"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

// inode is a file or directory in a Mem, independent of its names.
//
// The fields of a directory are guarded by Mem.mu. Those of a file are guarded either by mu
// together with Mem.mu held for reading, or by Mem.mu held for writing.
type inode struct {
	// entries and stable are a directory's current and durable content. Both are nil for a file.
	entries, stable map[string]*inode

	// These hold a file's current and durable content, and the unsynced changes.
	mu               sync.RWMutex
	current, durable *image
	changes          []change

	locked bool // guarded by Mem.mu
	gone   bool // unlinked, so it uses no space; guarded by Mem.mu
	// extraLinks counts the names of a file beyond its first. Mem.mu guards it.
	extraLinks int
}

func newFile() *inode {
	return &inode{current: newImage(), durable: newImage()}
}

func newDir() *inode {
	return &inode{entries: map[string]*inode{}, stable: map[string]*inode{}}
}

func (n *inode) isDir() bool { return n.entries != nil }

// holds reports whether other is n or one of its descendants.
func (n *inode) holds(other *inode) bool {
	if n == other {
		return true
	}
	for _, e := range n.entries {
		if e.isDir() && e.holds(other) {
			return true
		}
	}
	return false
}

// slot identifies a directory entry, which need not exist.
type slot struct {
	dir  *inode
	name string
}

// relink is an unsynced creation, removal or rename. It survives a power loss atomically, and only
// if all earlier changes to the same entries survive. A directory's removal also depends on all
// earlier changes inside it, so that files moved out of it are not lost.
type relink struct {
	seq      uint64
	node     *inode
	from, to slot // a slot without a directory is unused

	waitsFrom, waitsTo bool // the directory still needs a SyncDir
}

// slots returns the directory entries that the change affects.
func (r *relink) slots() []slot {
	switch {
	case r.from.dir == nil:
		return []slot{r.to}
	case r.to.dir == nil:
		return []slot{r.from}
	}
	return []slot{r.from, r.to}
}

// removedDir returns the directory that the change removes, if it does.
func (r *relink) removedDir() *inode {
	if r.to.dir == nil && r.node.isDir() {
		return r.node
	}
	return nil
}

// apply performs the change on the directory maps that entries returns.
func (r *relink) apply(entries func(dir *inode) map[string]*inode) {
	if r.from.dir != nil {
		delete(entries(r.from.dir), r.from.name)
	}
	if r.to.dir != nil {
		entries(r.to.dir)[r.to.name] = r.node
	}
}

// relink moves node and records the change as unsynced. Mem.mu is held for writing.
func (m *Mem) relink(node *inode, from, to slot) {
	r := relink{seq: m.seq.Add(1), node: node, from: from, to: to, waitsFrom: from.dir != nil, waitsTo: to.dir != nil}
	r.apply(func(dir *inode) map[string]*inode { return dir.entries })
	m.relinks = append(m.relinks, r)
}

// settle makes the changes selected by due durable, with the earlier ones that they need.
func (m *Mem) settle(due func(*relink) bool) {
	built := map[slot]bool{}
	builtDirs := map[*inode]bool{}
	settled := make([]bool, len(m.relinks))
	for i := len(m.relinks) - 1; i >= 0; i-- {
		r := &m.relinks[i]
		needed := due(r)
		for _, s := range r.slots() {
			needed = needed || built[s] || builtDirs[s.dir]
		}
		if !needed {
			continue
		}
		settled[i] = true
		for _, s := range r.slots() {
			built[s] = true
		}
		if d := r.removedDir(); d != nil {
			builtDirs[d] = true
		}
	}
	var rest []relink
	for i, r := range m.relinks {
		if settled[i] {
			r.apply(func(dir *inode) map[string]*inode { return dir.stable })
		} else {
			rest = append(rest, r)
		}
	}
	m.relinks = rest
}

// elements yields a path's components. Relative paths start at the root.
func elements(name string) iter.Seq[string] {
	clean := strings.TrimPrefix(path.Clean("/"+filepath.ToSlash(name)), "/")
	if clean == "" {
		return func(func(string) bool) {}
	}
	return strings.SplitSeq(clean, "/")
}

// find resolves a path to its inode. It fails after a crash.
func (m *Mem) find(op, name string) (*inode, error) {
	if m.crashed {
		return nil, &fs.PathError{Op: op, Path: name, Err: ErrCrashed}
	}
	n := m.root
	for e := range elements(name) {
		if !n.isDir() {
			return nil, &fs.PathError{Op: op, Path: name, Err: syscall.ENOTDIR}
		}
		if n = n.entries[e]; n == nil {
			return nil, &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
		}
	}
	return n, nil
}

func (m *Mem) findDir(op, name string) (*inode, error) {
	n, err := m.find(op, name)
	if err == nil && !n.isDir() {
		return nil, &fs.PathError{Op: op, Path: name, Err: syscall.ENOTDIR}
	}
	return n, err
}

// place returns the directory entry for a path, and its inode or nil. Its parent must exist.
func (m *Mem) place(op, name string) (slot, *inode, error) {
	parent, base := path.Split(path.Clean("/" + filepath.ToSlash(name)))
	dir, err := m.findDir(op, parent)
	if err != nil {
		err.(*fs.PathError).Path = name
		return slot{}, nil, err
	}
	if base == "" {
		return slot{}, nil, &fs.PathError{Op: op, Path: name, Err: syscall.EINVAL}
	}
	return slot{dir, base}, dir.entries[base], nil
}
