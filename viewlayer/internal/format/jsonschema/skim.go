package jsonschema

import (
	"bytes"
	"strconv"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// skimmer proves in one pass, without building values, that a payload is valid. Its methods report
// false where they find no proof. The library then decides, and provides the error message.
type skimmer struct {
	text       []byte
	at, values int
	steps      int // steps left for patterns
}

func (h *shape) takes(payload []byte) bool {
	k := skimmer{text: payload, steps: min(32*len(payload), stepsMax)}
	return utf8.Valid(payload) && k.value(h, 0) && k.peek() == 0 && k.at == len(payload)
}

// peek skips white space, and returns the next byte or 0.
func (k *skimmer) peek() byte {
	for ; k.at < len(k.text); k.at++ {
		if c := k.text[k.at]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}
	return 0
}

// skip consumes a punctuation byte if it is next.
func (k *skimmer) skip(c byte) bool {
	if k.peek() != c {
		return false
	}
	k.at++
	return true
}

// decider returns the shape that applies to a value of one type, or nil.
func (h *shape) decider(t types) *shape {
	for hops := 0; h.types&t != 0 && hops < hopsMax; hops++ {
		if h.via == nil {
			return h
		}
		h = h.via[t]
	}
	return nil
}

func (k *skimmer) value(h *shape, depth int) bool {
	if k.values++; k.values > format.ValuesMax || depth > format.DepthMax {
		return false
	}
	switch k.peek() {
	case '"':
		return k.fittingString(h.decider(texts))
	case '{':
		return k.object(h.decider(objects), depth)
	case '[':
		return k.array(h.decider(arrays), depth)
	case 't':
		return k.word("true") && h.decider(booleans) != nil
	case 'f':
		return k.word("false") && h.decider(booleans) != nil
	case 'n':
		return k.word("null") && h.decider(nulls) != nil
	}
	return k.number(h)
}

func (k *skimmer) word(word string) bool {
	from := k.at
	k.at = min(from+len(word), len(k.text))
	return string(k.text[from:k.at]) == word
}

func (k *skimmer) object(h *shape, depth int) bool {
	if h == nil {
		return false
	}
	k.at++
	var seen uint64
	for isFirst := true; !k.skip('}'); isFirst = false {
		if !isFirst && !k.skip(',') || k.peek() != '"' {
			return false
		}
		name, isEscaped, ok := k.string()
		p, isNamed := h.properties[string(name)]
		if !isNamed {
			p.shape = h.others
		}
		if !ok || isEscaped && h.properties != nil || !k.skip(':') || !k.value(p.shape, depth+1) {
			return false
		}
		seen |= p.bit
	}
	return seen == h.required
}

func (k *skimmer) array(h *shape, depth int) bool {
	if h == nil {
		return false
	}
	k.at++
	n := 0
	for ; !k.skip(']'); n++ {
		if n > 0 && !k.skip(',') || !k.value(h.items, depth+1) {
			return false
		}
	}
	return h.minItems <= n && n <= h.maxItems
}

// string returns the text between the quotes.
func (k *skimmer) string() (raw []byte, isEscaped, ok bool) {
	text, from := k.text, k.at+1
	for i := from; i < len(text); i++ {
		switch c := text[i]; {
		case c > '"' && c != '\\':
		case c == '"':
			k.at = i + 1
			return text[from:i], isEscaped, true
		case c < ' ':
			return nil, false, false
		case c == '\\':
			n := escapeLength(text[i+1:])
			if n == 0 {
				return nil, false, false
			}
			i, isEscaped = i+n, true
		}
	}
	return nil, false, false
}

// escapeLength returns the bytes of an escape after its backslash, or 0 if it is invalid.
func escapeLength(b []byte) int {
	switch {
	case len(b) > 0 && bytes.IndexByte([]byte(`"\/bfnrt`), b[0]) >= 0:
		return 1
	case len(b) >= 5 && b[0] == 'u' && len(bytes.TrimLeft(b[1:5], "0123456789abcdefABCDEF")) == 0:
		return 5
	}
	return 0
}

func (k *skimmer) fittingString(h *shape) bool {
	raw, isEscaped, ok := k.string()
	if !ok || h == nil {
		return false
	}
	// A character has 1 to 12 bytes here.
	isLengthOpen := len(raw) < 12*min(h.minLength, len(raw)+1) || len(raw) > h.maxLength
	switch {
	case !isLengthOpen && h.texts == nil && h.pattern == nil && h.format == nil:
		return true
	case isEscaped, h.texts != nil && !h.texts[string(raw)]:
		return false
	}
	if n := utf8.RuneCount(raw); n < h.minLength || n > h.maxLength {
		return false
	}
	if h.pattern != nil {
		if k.steps -= 1 + len(raw)*h.pattern.instructions/128; k.steps < 0 || !h.pattern.MatchString(string(raw)) {
			return false
		}
	}
	return h.format == nil || h.format.Validate(string(raw)) == nil
}

// digits consumes the digits that are next, and returns their number.
func (k *skimmer) digits() int {
	from := k.at
	for k.at < len(k.text) && k.text[k.at]-'0' <= 9 {
		k.at++
	}
	return k.at - from
}

// either consumes the next byte if it is one of the two given.
func (k *skimmer) either(a, b byte) bool {
	if k.at == len(k.text) || k.text[k.at] != a && k.text[k.at] != b {
		return false
	}
	k.at++
	return true
}

func (k *skimmer) number(h *shape) bool {
	const lengthMax, exactDigits = 40, 15 // a float64 holds every integer with this many digits
	from, t := k.at, integers
	k.either('-', '-')
	whole := k.digits()
	if whole == 0 || whole > 1 && k.text[k.at-whole] == '0' {
		return false
	}
	if k.either('.', '.') {
		t = fractions
		if k.digits() == 0 {
			return false
		}
	}
	if k.either('e', 'E') {
		t = fractions
		k.either('+', '-')
		if n := k.digits(); n == 0 || n > 2 {
			return false
		}
	}
	if h = h.decider(t); h == nil || k.at-from > lengthMax {
		return false
	} else if h.bounds == nil {
		return true
	}
	n, _ := strconv.ParseFloat(string(k.text[from:k.at]), 64) // it is valid, and within the range
	for _, b := range h.bounds {
		if n == b.limit && !(b.isWithin && t == integers && whole <= exactDigits) || n != b.limit && (n > b.limit) == b.isUpper {
			return false
		}
	}
	return true
}
