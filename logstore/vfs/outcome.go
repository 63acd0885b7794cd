package vfs

import (
	"maps"
	"math/rand/v2"
)

// outcome is the state of the disk after a power loss. It starts as the durable state, and the
// unsynced changes that survived are applied in the order in which they were issued.
type outcome struct {
	dirs  map[*inode]map[string]*inode
	files map[*inode]*image
	made  map[*inode]*inode // files already converted, to preserve hard links
}

func (o *outcome) dir(n *inode) map[string]*inode {
	d, ok := o.dirs[n]
	if !ok {
		d = maps.Clone(n.stable)
		o.dirs[n] = d
	}
	return d
}

func (o *outcome) file(n *inode) *image {
	im, ok := o.files[n]
	if !ok {
		im = n.durable.clone()
		o.files[n] = im
	}
	return im
}

// inode returns the post-crash version of n, and adds its disk usage to s.
func (o *outcome) inode(n *inode, s *space) *inode {
	if !n.isDir() {
		if c := o.made[n]; c != nil {
			c.extraLinks++
			return c
		}
		im := o.file(n)
		s.used += im.allocated()
		o.made[n] = &inode{current: im, durable: im.clone()}
		return o.made[n]
	}
	d := newDir()
	for name, e := range o.dir(n) {
		c := o.inode(e, s)
		d.entries[name], d.stable[name] = c, c
	}
	return d
}

// keepPrefix applies a random prefix of the changes, and may tear the last write.
func (o *outcome) keepPrefix(all []pending, r *rand.Rand) {
	kept := r.IntN(len(all) + 1)
	for i, p := range all[:kept] {
		switch {
		case p.relink != nil:
			p.relink.apply(o.dir)
		case i == kept-1 && !p.change.resized:
			p.change.tear(o.file(p.file), r)
		default:
			im := o.file(p.file)
			im.poke(p.change.sectors, p.change.off)
			p.change.applySize(im)
		}
	}
}

// tear applies a random prefix of a write's sectors. The file's size then covers either the whole
// write or just those sectors.
func (c *change) tear(im *image, r *rand.Rand) {
	n := r.Int64N(int64(len(c.sectors))/sectorSize+1) * sectorSize
	im.poke(c.sectors[:n], c.off)
	if r.IntN(2) == 0 {
		im.size = c.size
	} else if n > 0 {
		im.size = max(im.size, min(c.size, c.off+n))
	}
}

// applySize makes the change to the file's size, without its bytes.
func (c *change) applySize(im *image) {
	if c.reserve > 0 {
		im.reserve(c.reserve)
	} else {
		im.resize(c.size)
	}
}

// reorder applies a random subset of the changes. Losing a name or size change also loses the
// changes that depend on it. Sector writes are independent, because each holds the sector's full
// content.
func (o *outcome) reorder(all []pending, r *rand.Rand) {
	lost := losses{names: map[slot]bool{}, dirs: map[*inode]bool{}, sizes: map[*inode]bool{}}
	rate := r.Float64() // survival rate, which varies from crash to crash
	for _, p := range all {
		survives := chance(r, rate)
		if p.relink != nil {
			o.reorderRelink(p.relink, &lost, survives)
		} else {
			o.reorderChange(p.file, p.change, &lost, survives)
		}
	}
	for _, im := range o.files {
		im.cut()
	}
}

// chance returns a function that decides whether each part of one change survives. Usually all
// parts get the same result, because independent draws would almost never keep or lose a whole
// large write.
func chance(r *rand.Rand, rate float64) func() bool {
	toss := func() bool { return r.Float64() < rate }
	if r.IntN(3) == 0 {
		return toss
	}
	fate := toss()
	return func() bool { return fate }
}

// losses tracks the names and sizes that lost a change, so that dependent changes are dropped too.
type losses struct {
	names map[slot]bool
	dirs  map[*inode]bool // directories with a lost entry change
	sizes map[*inode]bool
}

func (o *outcome) reorderRelink(l *relink, lost *losses, survives func() bool) {
	ok := survives() && !lost.dirs[l.removedDir()]
	for _, s := range l.slots() {
		ok = ok && !lost.names[s]
	}
	if ok {
		l.apply(o.dir)
		return
	}
	for _, s := range l.slots() {
		lost.names[s], lost.dirs[s.dir] = true, true
	}
}

func (o *outcome) reorderChange(file *inode, c *change, lost *losses, survives func() bool) {
	im := o.file(file)
	if c.resized || c.size != c.prev {
		if survives() && !lost.sizes[file] {
			c.applySize(im)
		} else {
			lost.sizes[file] = true
		}
	}
	for i := 0; i < len(c.sectors); i += sectorSize {
		if survives() {
			im.poke(c.sectors[i:i+sectorSize], c.off+int64(i))
		}
	}
}
