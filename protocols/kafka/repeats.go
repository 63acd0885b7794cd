package kafka

import "slices"

// named is the set of things that a request has named so far. A request that names a thing again
// gets one answer for it, or a short request could have an answer of any length.
type named[K comparable] map[K]bool

// repeats adds a key, and reports whether it was there before.
func (n named[K]) repeats(key K) bool {
	before := n[key]
	n[key] = true
	return before
}

// distinct removes the repeats from names, in place.
func distinct(names []string) []string { return slices.DeleteFunc(names, named[string]{}.repeats) }
