package message

import (
	"encoding/base64"
	"slices"
)

// The broker's own headers, ReservedHeader, MQTTHeader and MovedHeader, each have a binary layout
// that begins with a version. Version 1 is stored as it is, and its first byte is a control
// character. Version 2 is stored as base64url without padding, because many Kafka clients treat
// every header as text.

var ownEncoding = base64.RawURLEncoding

func (c *Converter) ownVersion() byte {
	if c.TextHeaders {
		return 2
	}
	return 1
}

// ownValue returns the stored form of the header whose layout is in c.meta.
func (c *Converter) ownValue() []byte {
	if !c.TextHeaders {
		return c.meta
	}
	size := (4*len(c.meta) + 2) / 3
	c.encoded = slices.Grow(c.encoded[:0], size)[:size]
	ownEncoding.Encode(c.encoded, c.meta)
	return c.encoded
}

// isOwnText reports whether the value of one of the broker's headers is in base64.
func isOwnText(value []byte) bool { return len(value) > 0 && value[0] >= ' ' }

// digits maps base64url's characters to their six bits, and all others to noDigit. Every delivery
// decodes a header of a few bytes, for which the standard decoder takes several times as long.
var digits = func() (table [256]byte) {
	for c := range table {
		table[c] = noDigit
	}
	for n := range byte(64) {
		table[ownEncoding.EncodeToString([]byte{n << 2})[0]] = n
	}
	return table
}()

const noDigit = 0xff

// openOwn returns a reader of a header's layout, and the version that the layout must have. The
// reader uses space if that is large enough.
func openOwn(value, space []byte) (r reader, version byte) {
	if !isOwnText(value) {
		return reader{b: value}, 1
	}
	layout, seen := space[:0], byte(0)
	for ; len(value) >= 4; value = value[4:] {
		a, b, c, d := digits[value[0]], digits[value[1]], digits[value[2]], digits[value[3]]
		layout, seen = append(layout, a<<2|b>>4, b<<4|c>>2, c<<6|d), seen|a|b|c|d
	}
	if len(value) >= 2 {
		a, b := digits[value[0]], digits[value[1]]
		layout, seen = append(layout, a<<2|b>>4), seen|a|b
		if len(value) == 3 {
			c := digits[value[2]]
			layout, seen = append(layout, b<<4|c>>2), seen|c
		}
	}
	return reader{b: layout, bad: seen == noDigit || len(value) == 1}, 2
}

// ownByte returns one byte of a header's layout without decoding the others, or 0 beyond its end.
func ownByte(value []byte, i int) byte {
	if !isOwnText(value) {
		if i < len(value) {
			return value[i]
		}
		return 0
	}
	at := i + i/3
	if at+1 >= len(value) {
		return 0
	}
	return byte((uint(digits[value[at]])<<6 | uint(digits[value[at+1]])) >> (4 - 2*(uint(i)%3)))
}
