package logstore

import (
	"math/bits"
	"sync"
)

// A Buffer with Borrow set takes memory blocks from pools that all readers share. There are four
// size classes per power of two. Reads therefore do not allocate even if their sizes vary, and a
// small read never retains a large block.

const (
	blockMinBits = 12 // 4 KiB
	blockMaxBits = 21 // 2 MiB; larger blocks are left to the garbage collector
)

var blockPools [4*(blockMaxBits-blockMinBits) + 1]sync.Pool

// blockClass returns the smallest size class that holds n bytes, and its pool. The pool is nil for
// blocks that are too large to keep.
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

// Release frees the memory of the last Read result, which must not be used afterwards.
func (b *Buffer) Release() {
	for _, block := range b.borrowed {
		_, pool := blockClass(cap(*block))
		pool.Put(block)
	}
	clear(b.borrowed)
	clear(b.batches)
	b.bytes, b.batches, b.borrowed, b.held = nil, b.batches[:0], b.borrowed[:0], 0
}
