package api

import (
	"github.com/polylog-broker/polylog/gateway/internal/httpcall"
	"github.com/polylog-broker/polylog/gateway/internal/textfile"
)

// These are about the memory of the parts of decoded JSON, beside their texts.
const (
	ObjectBytes  = 352 // a map with fields, or a struct
	elementBytes = 384 // of a list, which may be decoded as a struct whatever it is
	fieldBytes   = 104

	depthMax = 10_000 // package json decodes nothing of a text that is nested deeper
)

// decodedSize estimates the memory that a JSON text becomes, without decoding it.
func decodedSize(text []byte) (size int) {
	if plain, err := textfile.Decode(text); err == nil {
		text = plain
	}
	var open []byte // the brackets that are not closed yet
	var last byte   // outside strings, and no space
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
