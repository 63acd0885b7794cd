package selector

import (
	"strings"
	"unicode/utf8"
)

// passesMax limits how often one selector may scan a string of the message, for LIKE patterns and
// for comparisons of two properties. A comparison with a literal is limited by the literal's
// length.
const passesMax = 64

// pattern is the operand of LIKE, split at each %. The first part must begin the text, and the last
// one must end it. Each other part matches at its first occurrence, so matching never backtracks.
type pattern []part

// part is a sequence of literal strings separated by single _ wildcards.
type part []string

// parsePattern reports false if the text ends with the escape character, which is empty for none.
func parsePattern(text, escape string) (p pattern, ok bool) {
	var current part
	var literal strings.Builder
	escaped := false
	for _, r := range text {
		switch {
		case !escaped && string(r) == escape:
			escaped = true
		case escaped, r != '%' && r != '_':
			literal.WriteRune(r)
			escaped = false
		default:
			current = append(current, literal.String())
			literal.Reset()
			if r == '%' {
				p, current = append(p, current), nil
			}
		}
	}
	return append(p, append(current, literal.String())), !escaped
}

func (p pattern) pieces() (n int) {
	for _, each := range p {
		n += len(each)
	}
	return n
}

// passes returns how often matching may examine each character of a text.
func (p pattern) passes() (n int) {
	for i := 1; i < len(p)-1; i++ {
		if len(p[i]) == 1 {
			n++
		} else {
			n += utf8.RuneCountInString(strings.Join(p[i], "_"))
		}
	}
	return n
}

func (p pattern) matches(text string) bool {
	text, ok := p[0].cutPrefix(text)
	if len(p) == 1 {
		return ok && text == ""
	}
	for i := 1; ok && i < len(p)-1; i++ {
		text, ok = p[i].cutThrough(text)
	}
	return ok && p[len(p)-1].ends(text)
}

// cutPrefix returns the rest of a text that begins with the part.
func (p part) cutPrefix(text string) (rest string, ok bool) {
	for i, literal := range p {
		if i > 0 {
			_, size := utf8.DecodeRuneInString(text)
			text = text[size:]
			if size == 0 {
				return "", false
			}
		}
		if text, ok = strings.CutPrefix(text, literal); !ok {
			return "", false
		}
	}
	return text, true
}

// cutThrough returns the text after the part's first occurrence.
func (p part) cutThrough(text string) (rest string, ok bool) {
	if len(p) == 1 {
		_, rest, ok = strings.Cut(text, p[0])
		return rest, ok
	}
	for at := range text {
		if rest, ok = p.cutPrefix(text[at:]); ok {
			break
		}
	}
	return rest, ok
}

func (p part) ends(text string) (ok bool) {
	for i := len(p) - 1; ; i-- {
		if text, ok = strings.CutSuffix(text, p[i]); !ok || i == 0 {
			return ok
		}
		_, size := utf8.DecodeLastRuneInString(text)
		text = text[:len(text)-size]
		if size == 0 {
			return false
		}
	}
}
