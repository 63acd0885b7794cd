package kafka

import (
	"math/bits"
	"sync"
)

// spares keeps values for reuse, in a pool for each power of two of their size. A small request
// that waits so never holds the memory of a large one.
type spares[T any] [bits.UintSize]sync.Pool

// take returns a value of about the size, or nil.
func (s *spares[T]) take(size int) *T {
	v, _ := s[bits.Len(uint(size))].Get().(*T)
	return v
}

func (s *spares[T]) put(size int, v *T) { s[bits.Len(uint(size))].Put(v) }
