package exchange

import (
	"bytes"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
)

// A term is a requirement on a message's headers: a name with a canonical value, or just a name. A
// path of a headers exchange is a sorted list of terms, and matches a message that has all of them.
// The cost of matching therefore does not grow with the bindings that do not match.

const argMatch = "x-match"

// headerPaths returns one path with all terms for x-match=all, and one path per term for
// x-match=any.
func headerPaths(arguments message.Table) ([]path, error) {
	mode := "all"
	if _, ok := arguments.Get(argMatch); ok {
		mode = string(textOf(arguments, argMatch))
	}
	mode, withX := strings.CutSuffix(mode, "-with-x")
	if mode != "all" && mode != "any" {
		return nil, &ArgumentError{"arg '" + argMatch + "'", "expected the string all, any, all-with-x or any-with-x"}
	}
	var terms path
	for it := arguments.Fields(); it.Next(); {
		f := it.Field()
		if string(f.Name) == argMatch || !withX && bytes.HasPrefix(f.Name, []byte("x-")) {
			continue
		}
		term := appendName(nil, f.Name)
		if !f.Value.IsVoid() { // a void value requires only that the header exists
			term = appendCanonical(term, f.Value)
		}
		terms = append(terms, string(term))
	}
	slices.Sort(terms)
	terms = slices.Compact(terms)
	if mode == "all" {
		return []path{terms}, nil
	}
	return slices.Collect(slices.Chunk(terms, 1)), nil
}

// contradict reports whether two paths require different values of one header.
func contradict(a, b path) bool {
	return slices.ContainsFunc(a, func(term string) bool {
		name := term[:1+int(term[0])]
		return term != name && slices.ContainsFunc(b, func(other string) bool {
			return other != name && other != term && strings.HasPrefix(other, name)
		})
	})
}

type headerTerms struct {
	list []string // borrowed from text
	text []byte
}

// of returns the terms of a message's headers. It computes them once between two resets.
func (h *headerTerms) of(headers message.Table) []string {
	if len(h.list) > 0 {
		return h.list
	}
	for it := headers.Fields(); it.Next(); {
		f, start := it.Field(), len(h.text)
		h.text = appendName(h.text, f.Name)
		h.list = append(h.list, borrow(h.text[start:]))
		h.text = appendCanonical(h.text, f.Value)
		h.list = append(h.list, borrow(h.text[start:]))
	}
	slices.Sort(h.list)
	h.list = slices.Compact(h.list)
	return h.list
}

func (h *headerTerms) reset() { h.list, h.text = h.list[:0], h.text[:0] }

// matchHeaders adds to found the nodes whose paths below n consist of the given terms only. At
// each node it walks the shorter list, of children or of terms, and searches the other.
func matchHeaders(n *node, terms []string, found *set[*node]) {
	if n.hasBindings() {
		found.add(n)
	}
	if n.children.len() < len(terms) {
		for term, child := range n.children.all {
			if i, ok := slices.BinarySearch(terms, term); ok {
				matchHeaders(child, terms[i+1:], found)
			}
		}
		return
	}
	for i, term := range terms {
		if child := n.children.get(term); child != nil {
			matchHeaders(child, terms[i+1:], found)
		}
	}
}
