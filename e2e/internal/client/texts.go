package client

import (
	"fmt"
	"strings"
)

// Numbered returns n texts: "prefix 0", "prefix 1" and so on.
func Numbered(prefix string, n int) []string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = fmt.Sprint(prefix, " ", i)
	}
	return texts
}

// Bodies returns n different texts of this size.
func Bodies(prefix string, n, size int) []string {
	all := Numbered(prefix, n)
	for i, text := range all {
		all[i] += strings.Repeat(".", size-len(text))
	}
	return all
}
