package links

import (
	"slices"
	"sync"
)

// arenaKeptMax bounds the memory that a released arena keeps.
const arenaKeptMax = 2 << 20

// arena holds the bytes of one batch of messages. Later batches reuse it, because these bytes are
// most of what a link with a local source allocates.
type arena struct {
	block    []byte
	reserved int // bytes reserved by the current batch, including blocks that it has outgrown
}

// arenas is shared by all links, so that an idle link holds no memory.
var arenas = sync.Pool{New: func() any { return new(arena) }}

// newArena returns an empty arena that holds at most limit bytes of reused memory.
func newArena(limit int) *arena {
	a := arenas.Get().(*arena)
	if cap(a.block) > limit {
		a.block = nil
	}
	return a
}

// reserve makes room for n more bytes. Earlier clones stay valid.
func (a *arena) reserve(n int) {
	a.reserved += n
	if cap(a.block)-len(a.block) < n {
		a.block = make([]byte, 0, max(n, min(a.reserved, arenaKeptMax)))
	}
}

// clone returns a copy of b that is valid until release. It preserves nil.
func (a *arena) clone(b []byte) []byte {
	if b == nil {
		return nil
	}
	a.block = append(a.block, b...)
	return slices.Clip(a.block[len(a.block)-len(b):])
}

// release offers the arena to another batch.
func (a *arena) release() {
	if cap(a.block) <= arenaKeptMax {
		a.block, a.reserved = a.block[:0], 0
		arenas.Put(a)
	}
}
