package budget

import (
	"math/bits"
	"sync"
)

// Large messages are read and written in buffers from pools that the whole process shares. A new
// buffer for each message would have to be zeroed, faulted in and collected, and one for each
// connection would stay with idle ones. There are four sizes for each power of two, so a buffer is
// at most a quarter larger than requested.

const (
	spareMinBits = 12
	spareMaxBits = 24 // a Budget does not count spares, so those above 16 MiB are not kept

	// SpareMin is the size of the smallest pooled buffer. Smaller ones are cheap to allocate.
	SpareMin = 1 << spareMinBits
)

var (
	spares [4*(spareMaxBits-spareMinBits) + 1]sync.Pool
	// headers holds empty *[]byte, so that Recycle allocates nothing.
	headers = sync.Pool{New: func() any { return new([]byte) }}
)

// spareClass returns the smallest size that holds n bytes, and its pool, which may be nil.
func spareClass(n int) (size int, pool *sync.Pool) {
	if n < SpareMin || n > 1<<spareMaxBits {
		return n, nil
	}
	power := bits.Len(uint(n-1)) - 1
	quarters := (n-1)>>(power-2) + 1 // 5 to 8
	return quarters << (power - 2), &spares[4*(power-spareMinBits)+quarters-4]
}

// SpareBuffer returns an empty buffer for at least n bytes. Its capacity may hold another client's
// data.
func SpareBuffer(n int) (b []byte) {
	size, pool := spareClass(n)
	if pool != nil {
		if header, is := pool.Get().(*[]byte); is {
			b, *header = *header, nil
			headers.Put(header)
			return b
		}
	}
	return make([]byte, 0, size)
}

// Recycle gives up a buffer. Nothing may refer to its memory afterwards.
func Recycle(b []byte) {
	if size, pool := spareClass(cap(b)); pool != nil && size == cap(b) {
		header := headers.Get().(*[]byte)
		*header = b[:0]
		pool.Put(header)
	}
}

// Regrow moves the bytes of b to a spare buffer for at least n bytes, and recycles b.
func Regrow(b []byte, n int) []byte {
	grown := append(SpareBuffer(n), b...)
	Recycle(b)
	return grown
}
