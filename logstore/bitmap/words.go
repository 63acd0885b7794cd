package bitmap

import "math/bits"

// Words is an uncompressed bitmap. Bit i is bit i%64 of word i/64.
type Words []uint64

// Set sets the bits from <= i < to, and returns how many of them were clear.
func (w Words) Set(from, to int64) (added int64) {
	for from < to {
		end := min(to, (from|63)+1)
		mask := (uint64(1)<<(end-from) - 1) << (from & 63)
		added += int64(bits.OnesCount64(mask &^ w[from>>6]))
		w[from>>6] |= mask
		from = end
	}
	return added
}

// ClearBelow clears the bits below bit i, which must exist.
func (w Words) ClearBelow(i int64) {
	clear(w[:i>>6])
	w[i>>6] &^= 1<<(i&63) - 1
}

// CountBelow counts the set bits below bit i, which must exist.
func (w Words) CountBelow(i int64) int64 {
	n := bits.OnesCount64(w[i>>6] & (1<<(i&63) - 1))
	for _, word := range w[:i>>6] {
		n += bits.OnesCount64(word)
	}
	return int64(n)
}

// Runs calls f for each run of set bits in from <= i < to. It stops and returns false when f does.
func (w Words) Runs(from, to int64, f func(from, to int64) bool) bool {
	for {
		start := w.next(from, to, 0)
		if start == to {
			return true
		}
		if from = w.next(start, to, ^uint64(0)); !f(start, from) {
			return false
		}
	}
}

// next returns the first bit of from <= i < to that differs from the bits of skip, or to.
func (w Words) next(from, to int64, skip uint64) int64 {
	for ; from < to; from = (from | 63) + 1 {
		if word := (w[from>>6] ^ skip) >> (from & 63); word != 0 {
			return min(to, from+int64(bits.TrailingZeros64(word)))
		}
	}
	return to
}
