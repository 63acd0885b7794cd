package vfs

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
)

// CrashKind selects which unsynced changes survive a crash.
type CrashKind uint8

const (
	// DropUnsynced loses all unsynced changes, like a power loss before any writeback.
	DropUnsynced CrashKind = iota
	// KeepAll keeps all unsynced changes, like a process crash. They are still not durable, so a
	// second crash can lose them.
	KeepAll
	// KeepPrefix keeps a random prefix of the unsynced changes, in issue order across all files and
	// directories. If the last kept change is a write, it may be torn at a sector boundary.
	KeepPrefix
	// Reorder simulates a disk that persists changes in any order. Each sector, file size and name
	// independently keeps a random prefix of its changes. However, a rename is atomic across
	// directories, and sectors beyond the surviving size are lost. If only the size survives, the
	// file reads as zeros there.
	Reorder
)

func (k CrashKind) String() string {
	switch k {
	case DropUnsynced:
		return "drop unsynced"
	case KeepAll:
		return "keep all"
	case KeepPrefix:
		return "keep prefix"
	case Reorder:
		return "reorder"
	}
	return fmt.Sprintf("CrashKind(%d)", uint8(k))
}

// CrashPlan configures a simulated crash. The same plan on the same history gives the same outcome.
// Rand is needed for KeepPrefix and Reorder only.
type CrashPlan struct {
	Rand *rand.Rand
	Kind CrashKind
}

// Crash returns the file system as it would be after a crash and restart, with nothing open or
// locked. After a power loss, all its contents are durable. Later operations on m and its files
// fail with ErrCrashed, but Crash can be called again to get other outcomes.
func (m *Mem) Crash(plan CrashPlan) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashed = true
	o := outcome{dirs: map[*inode]map[string]*inode{}, files: map[*inode]*image{}, made: map[*inode]*inode{}}
	switch plan.Kind {
	case DropUnsynced:
	case KeepAll:
		return m.copy()
	case KeepPrefix:
		o.keepPrefix(m.pending(), plan.Rand)
	case Reorder:
		o.reorder(m.pending(), plan.Rand)
	default:
		panic("vfs: " + plan.Kind.String() + " is not a valid CrashKind")
	}
	n := NewMem()
	n.root = o.inode(m.root, &n.space)
	n.space.limited, n.space.capacity = m.space.limited, m.space.capacity
	return n
}

// pending is a change that is not durable: either to the tree or to a file.
type pending struct {
	seq    uint64
	relink *relink
	file   *inode
	change *change
}

// pending lists all unsynced changes in issue order. It includes every file that could exist after
// a crash, even if currently unlinked.
func (m *Mem) pending() []pending {
	var all []pending
	seen := map[*inode]bool{}
	var visit func(n *inode)
	visit = func(n *inode) {
		if seen[n] {
			return
		}
		seen[n] = true
		for i := range n.changes {
			all = append(all, pending{seq: n.changes[i].seq, file: n, change: &n.changes[i]})
		}
		for _, e := range n.stable {
			visit(e)
		}
		for _, e := range n.entries {
			visit(e)
		}
	}
	visit(m.root)
	for i := range m.relinks {
		r := &m.relinks[i]
		visit(r.node)
		all = append(all, pending{seq: r.seq, relink: r})
	}
	slices.SortFunc(all, func(a, b pending) int { return cmp.Compare(a.seq, b.seq) })
	return all
}

// copy returns a copy with the same state, durable or not. Mem.mu is held for writing.
func (m *Mem) copy() *Mem {
	copies := map[*inode]*inode{}
	var of func(n *inode) *inode
	of = func(n *inode) *inode {
		if n == nil {
			return nil
		}
		if c, ok := copies[n]; ok {
			return c
		}
		c := &inode{gone: n.gone, extraLinks: n.extraLinks}
		copies[n] = c
		if !n.isDir() {
			c.current, c.durable, c.changes = n.current.clone(), n.durable.clone(), slices.Clone(n.changes)
			return c
		}
		c.entries, c.stable = make(map[string]*inode, len(n.entries)), make(map[string]*inode, len(n.stable))
		for name, e := range n.entries {
			c.entries[name] = of(e)
		}
		for name, e := range n.stable {
			c.stable[name] = of(e)
		}
		return c
	}
	n := NewMem()
	n.root = of(m.root)
	for _, r := range m.relinks {
		r.node, r.from.dir, r.to.dir = of(r.node), of(r.from.dir), of(r.to.dir)
		n.relinks = append(n.relinks, r)
	}
	n.seq.Store(m.seq.Load())
	n.space.limited, n.space.capacity, n.space.used = m.space.limited, m.space.capacity, m.space.used
	return n
}
