package selector

import (
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

type tokenKind uint8

const (
	tokenEnd     tokenKind = iota
	tokenSymbol            // an operator, a punctuation mark, or a keyword in upper case
	tokenName              // a property name; in SQL also a section or function name
	tokenQuoted            // a name in quotes or brackets
	tokenLiteral           // a number or a text
)

type token struct {
	kind  tokenKind
	text  string // for a symbol or a name
	value value  // for a literal
	at    int    // the token's byte offset
}

var (
	keywords = []string{"AND", "OR", "NOT", "BETWEEN", "IN", "LIKE", "ESCAPE", "IS", "NULL", "TRUE", "FALSE"}
	// symbols lists each symbol before its prefixes.
	symbols = []string{"<>", "!=", "<=", ">=", "<", ">", "=", "+", "-", "*", "/", "%", "(", ")", ",", "."}
)

func (p *parser) advance() {
	if p.err != nil {
		return
	}
	rest := strings.TrimLeftFunc(p.text[p.end:], unicode.IsSpace)
	p.token = token{at: len(p.text) - len(rest)}
	size := p.scan(rest)
	p.end = p.token.at + size
}

// scan fills the token from the beginning of a text, and returns its size.
func (p *parser) scan(rest string) (size int) {
	t := &p.token
	switch first, _ := utf8.DecodeRuneInString(rest); {
	case rest == "":
		return 0
	case first == '\'', first == '"' && p.dialect == SQL:
		content, size := p.scanQuoted(rest, rest[0], tokenLiteral)
		t.value = textValue(content)
		return size
	case first == '"':
		t.text, size = p.scanQuoted(rest, '"', tokenQuoted)
		return size
	case first == '[' && p.dialect == SQL:
		t.text, size = p.scanQuoted(rest, ']', tokenQuoted)
		return size
	case isDigit(first), first == '.' && len(rest) > 1 && isDigit(rune(rest[1])):
		return p.scanNumber(rest)
	case isLetter(first):
		t.kind, t.text = tokenName, rest[:len(rest)-len(strings.TrimLeftFunc(rest, isInName))]
		isKeyword := func(k string) bool { return len(k) == len(t.text) && strings.EqualFold(k, t.text) }
		if i := slices.IndexFunc(keywords, isKeyword); i >= 0 {
			t.kind, t.text = tokenSymbol, keywords[i]
		}
		return len(t.text)
	default:
		if i := slices.IndexFunc(symbols, func(s string) bool { return strings.HasPrefix(rest, s) }); i >= 0 {
			t.kind, t.text = tokenSymbol, symbols[i]
			return len(t.text)
		}
		p.fail(t.at, "unexpected character %q", first)
		return 0
	}
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

// isLetter reports whether a name can begin with a character, as in Java.
func isLetter(r rune) bool { return unicode.In(r, unicode.L, unicode.Nl, unicode.Sc, unicode.Pc) }

func isInName(r rune) bool { return isLetter(r) || unicode.In(r, unicode.Nd, unicode.Mn, unicode.Mc) }

// scanQuoted reads up to a closing quote. Two quotes in a row stand for one.
func (p *parser) scanQuoted(rest string, closing byte, kind tokenKind) (content string, size int) {
	for i := 1; i < len(rest); i++ {
		if rest[i] != closing {
			continue
		}
		if i++; i == len(rest) || rest[i] != closing {
			mark := string(rune(closing))
			p.token.kind = kind
			content = strings.ReplaceAll(rest[1:i-1], mark+mark, mark)
			if p.dialect == SQL && kind == tokenQuoted {
				content = strings.ReplaceAll(content, "[[", "[")
			}
			return content, i
		}
	}
	p.fail(p.token.at, "the closing %c is missing", closing)
	return "", 0
}

func (p *parser) scanNumber(rest string) (size int) {
	isHex := strings.HasPrefix(rest, "0x") || strings.HasPrefix(rest, "0X")
	for ; size < len(rest); size++ {
		c := rune(rest[size])
		isSign := (c == '+' || c == '-') && !isHex && rest[size-1]|0x20 == 'e'
		if !isSign && c != '.' && (c >= utf8.RuneSelf || !isInName(c)) {
			break
		}
	}
	read := javaNumber
	if p.dialect == SQL {
		read = sqlNumber
	}
	v, ok := read(strings.ToLower(rest[:size]))
	p.token.kind, p.token.value = tokenLiteral, v
	if !ok {
		p.fail(p.token.at, "%.40q is not a number, or is too large", rest[:size])
	}
	return size
}

// sqlNumber reads a lower-cased literal. A hexadecimal literal is a byte string.
func sqlNumber(word string) (v value, ok bool) {
	if digits, isHex := strings.CutPrefix(word, "0x"); isHex {
		b, err := hex.DecodeString(digits)
		return textValue(string(b)), err == nil && len(b) > 0
	}
	return decimalNumber(word)
}

// javaNumber reads a lower-cased literal. It may be hexadecimal or octal, and may have a type
// suffix.
func javaNumber(word string) (v value, ok bool) {
	digits, isLong := strings.CutSuffix(word, "l")
	isInteger := strings.Trim(digits, "0123456789") == ""
	switch {
	case strings.HasPrefix(word, "0x"), isInteger && word[0] == '0':
		n, err := strconv.ParseUint(digits, 0, 64)
		return intValue(int64(n)), err == nil
	case isInteger:
		return decimalNumber(digits)
	case isLong:
		return v, false
	}
	digits, isFloat := strings.CutSuffix(word, "f")
	if !isFloat {
		digits = strings.TrimSuffix(word, "d")
	}
	v, ok = decimalNumber(digits)
	if isFloat {
		return floatValue(float64(float32(v.float()))), ok && v.float() <= math.MaxFloat32
	}
	return floatValue(v.float()), ok
}

// decimalNumber reads a number such as 12, -1.5 or 2e3. An integer beyond 64 bits becomes a float.
func decimalNumber(text string) (v value, ok bool) {
	isInteger := true
	for i := range len(text) {
		switch c := text[i]; {
		case isDigit(rune(c)), i == 0 && len(text) > 1 && (c == '-' || c == '+'):
		case i > 0 && (c == '-' || c == '+') && text[i-1]|0x20 == 'e', c == '.', c|0x20 == 'e':
			isInteger = false
		default:
			return v, false // strconv accepts more forms, and allocates for each error
		}
	}
	if isInteger {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return intValue(n), true
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	return floatValue(f), err == nil
}
