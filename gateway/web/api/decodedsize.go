package api

import (
	"github.com/polylog-broker/polylog/gateway/web/httpcall"
)

// These constants estimate the memory of decoded JSON values, excluding their text.
const (
	ObjectBytes  = 352 // a map with fields, or a struct
	elementBytes = 384 // a list element, which may be decoded as a struct regardless of its JSON type
	fieldBytes   = 104

	depthMax = 10_000 // package json rejects deeper nesting
)

// decodedSize estimates how much memory a JSON text takes once decoded, without decoding it.
func decodedSize(text []byte) (size int) {
	var open []byte // the brackets that are not closed yet
	var last byte   // the last byte outside strings that was not white space
	isElement := false
	for i := 0; i < len(text) && len(open) <= depthMax; i++ {
		c := text[i]
		if c <= ' ' {
			continue
		}
		if last == '{' && c != '}' && !isElement {
			size += ObjectBytes
		}
		isElement = c != ']' && (last == '[' || last == ',' && len(open) > 0 && open[len(open)-1] == '[')
		if isElement {
			size += elementBytes
		}
		switch last = c; c {
		case '{', '[':
			open = append(open, c)
		case '}', ']':
			open = open[:max(len(open)-1, 0)]
		case ':':
			size += fieldBytes
		case '"':
			i = httpcall.EndOfString(text, i)
		}
	}
	return size
}
