package kafka

import "slices"

// named is the set of items that a request has named so far. A repeated item gets only one response
// entry, or a short request could cause a response of any size.
type named[K comparable] map[K]bool

// repeats adds a key, and reports whether it was already present.
func (n named[K]) repeats(key K) bool {
	before := n[key]
	n[key] = true
	return before
}

// distinct removes the duplicates from names, in place.
func distinct(names []string) []string { return slices.DeleteFunc(names, named[string]{}.repeats) }
