// Package eventtopic relates binding keys to the names of Kafka topics. Pairings and the planner
// share these rules, so that a plan predicts the topics that its commands create.
package eventtopic

import "strings"

// AnyKey is the binding key that matches every routing key.
const AnyKey = "#"

// IsLiteral reports whether a binding key has no wildcard characters.
func IsLiteral(key string) bool { return !strings.ContainsAny(key, "*#") }

// Overlap reports whether some routing key matches both binding keys of a topic exchange.
func Overlap(a, b string) bool {
	if IsLiteral(a) && IsLiteral(b) {
		return a == b
	}
	return wordsOverlap(words(a), words(b))
}

// Matches reports whether a routing key matches a binding key. In the routing key, "*" and "#" are
// ordinary words.
func Matches(binding, key string) bool {
	if binding == AnyKey || binding == key {
		return true
	}
	plain := words(key)
	for i, word := range plain {
		if word == "*" || word == "#" {
			plain[i] = "." // equals no word of the binding key
		}
	}
	return wordsOverlap(words(binding), plain)
}

func words(key string) []string {
	if key == "" {
		return nil
	}
	return strings.Split(key, ".")
}

func wordsMatch(a, b string) bool { return a == b || a == "*" || b == "*" }

func wordsOverlap(a, b []string) bool {
	// Most keys differ at one end, which saves the table below.
	for ; len(a) > 0 && len(b) > 0 && a[0] != "#" && b[0] != "#"; a, b = a[1:], b[1:] {
		if !wordsMatch(a[0], b[0]) {
			return false
		}
	}
	for i, j := len(a)-1, len(b)-1; i >= 0 && j >= 0 && a[i] != "#" && b[j] != "#"; i, j = i-1, j-1 {
		if !wordsMatch(a[i], b[j]) {
			return false
		}
	}
	// row[j] says whether a[i:] and b[j:] overlap. below is the row of i+1.
	row, below := make([]bool, len(b)+1), make([]bool, len(b)+1)
	for i := len(a); i >= 0; i-- {
		row, below = below, row
		for j := len(b); j >= 0; j-- {
			switch inA, inB := i < len(a), j < len(b); {
			case inA && a[i] == "#" || inB && b[j] == "#": // the # either ends, or consumes the other key's word
				row[j] = inA && below[j] || inB && row[j+1]
			case inA && inB:
				row[j] = below[j+1] && wordsMatch(a[i], b[j])
			default:
				row[j] = !inA && !inB
			}
		}
	}
	return row[0]
}
