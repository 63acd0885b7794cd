package logstore

import (
	"math/bits"
	"sync"
)

// A Buffer that borrows takes its memory in blocks from pools that all readers share. The blocks
// have four sizes for each power of two. So a read allocates nothing, whatever size the read before
// it had, and a small read never holds the memory of a large one.

const (
	blockMinBits = 12 // 4 KiB
	blockMaxBits = 21 // 2 MiB; larger blocks are left to the garbage collector
)

var blockPools [4*(blockMaxBits-blockMinBits) + 1]sync.Pool

// blockClass returns the least size of a block that has n bytes, and the pool of such blocks. The
// pool is nil if they are too large to keep.
func blockClass(n int) (size int, pool *sync.Pool) {
	switch {
	case n <= 1<<blockMinBits:
		return 1 << blockMinBits, &blockPools[0]
	case n > 1<<blockMaxBits:
		return n, nil
	}
	power := bits.Len(uint(n-1)) - 1
	quarters := (n-1)>>(power-2) + 1 // 5 to 8
	return quarters << (power - 2), &blockPools[4*(power-blockMinBits)+quarters-4]
}

// newBlock returns an empty slice with room for at least n bytes.
func (b *Buffer) newBlock(n int) []byte {
	size, pool := blockClass(n)
	if !b.Borrow || pool == nil {
		return make([]byte, 0, n)
	}
	block, _ := pool.Get().(*[]byte)
	if block == nil {
		block = new(make([]byte, 0, size))
	}
	b.borrowed = append(b.borrowed, block)
	return *block
}

// Release gives up the memory of what Read returned last, which must not be used any more.
func (b *Buffer) Release() {
	for _, block := range b.borrowed {
		_, pool := blockClass(cap(*block))
		pool.Put(block)
	}
	clear(b.borrowed)
	clear(b.batches)
	b.bytes, b.batches, b.borrowed, b.held = nil, b.batches[:0], b.borrowed[:0], 0
}
