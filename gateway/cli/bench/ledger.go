package bench

import (
	"math/bits"
	"sync/atomic"
)

// numbers is a set of the numbers 0 to numbersMax-1 that is safe for concurrent adds. It is a
// bitmap in three levels, so that the sets of thousands of clients are small and quick to compare.
type numbers struct {
	books [numbersMax / bookNumbers]atomic.Pointer[book]
}

const (
	pageNumbers = 1 << 16
	bookNumbers = 1 << 24
	// numbersMax limits the messages of one producer in a round. It allows hours at a million messages
	// per second.
	numbersMax = 1 << 32
)

type (
	book [bookNumbers / pageNumbers]atomic.Pointer[page]
	page [pageNumbers / 64]atomic.Uint64
)

func loadOrCreate[T any](at *atomic.Pointer[T]) *T {
	if at.Load() == nil {
		at.CompareAndSwap(nil, new(T))
	}
	return at.Load()
}

// add puts n into the set and reports whether it was new. n must be below numbersMax.
func (s *numbers) add(n uint64) bool {
	b := loadOrCreate(&s.books[n/bookNumbers])
	p := loadOrCreate(&b[n%bookNumbers/pageNumbers])
	bit := uint64(1) << (n % 64)
	return p[n%pageNumbers/64].Or(bit)&bit == 0
}

// without counts the numbers that are in s and not in other.
func (s *numbers) without(other *numbers) (n int64) {
	for i := range s.books {
		if b := s.books[i].Load(); b != nil {
			n += b.without(loadOrCreate(&other.books[i]))
		}
	}
	return n
}

func (b *book) without(other *book) (n int64) {
	for i := range b {
		if p := b[i].Load(); p != nil {
			q := loadOrCreate(&other[i])
			for j := range p {
				n += int64(bits.OnesCount64(p[j].Load() &^ q[j].Load()))
			}
		}
	}
	return n
}

// ledger tracks one producer's messages, which are numbered in the order in which they were sent.
type ledger struct {
	sent      atomic.Uint64 // number of messages sent
	confirmed numbers
	arrived   []numbers // one set for each copy: see Load.copyIn
}
