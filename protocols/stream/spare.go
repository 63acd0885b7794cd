package stream

import (
	"math/bits"
	"sync"
)

// A large message is collected in a buffer from pools that all connections share. A new buffer for
// each message would have to be zeroed, faulted in and collected, and one for each connection would
// stay with idle ones. There are four sizes for each power of two, so a buffer is at most a quarter
// larger than requested.

const (
	spareMinBits = 12 // buffers of up to 4 KiB are cheap to allocate
	spareMaxBits = 22 // the memory budget does not count spares, so those above 4 MiB are not kept
)

var spares [4 * (spareMaxBits - spareMinBits)]sync.Pool

// spareClass returns the smallest size that holds n bytes, and its pool, which may be nil.
func spareClass(n int) (size int, pool *sync.Pool) {
	if n <= 1<<spareMinBits || n > 1<<spareMaxBits {
		return n, nil
	}
	power := bits.Len(uint(n-1)) - 1
	quarters := (n-1)>>(power-2) + 1 // 5 to 8
	return quarters << (power - 2), &spares[4*(power-spareMinBits)+quarters-5]
}

// Spare returns an empty buffer for at least n bytes. Its capacity may hold another client's data.
func Spare(n int) []byte {
	size, pool := spareClass(n)
	if pool != nil {
		if b, is := pool.Get().(*[]byte); is {
			return *b
		}
	}
	return make([]byte, 0, size)
}

// Recycle gives up a buffer. Nothing may refer to its memory afterwards.
func Recycle(b []byte) {
	if size, pool := spareClass(cap(b)); pool != nil && size == cap(b) {
		pool.Put(new(b[:0]))
	}
}

// Regrow moves the bytes of b to a spare buffer for at least n bytes, and recycles b.
func Regrow(b []byte, n int) []byte {
	grown := append(Spare(n), b...)
	Recycle(b)
	return grown
}
