package selector

import (
	"strings"
	"unicode/utf8"
)

// passesMax bounds how often one selector may go over a text of the message: for its patterns, and
// to compare two names. A comparison with a literal ends with the literal.
const passesMax = 64

// pattern is the operand of LIKE, split at each %. The first part must begin the text, and the last
// one must end it. Each other part takes the first place that fits, so matching never backtracks.
type pattern []part

// part is literal texts with one _ between each two.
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

// passes returns how often matching may look at each character of a text.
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

// cutPrefix returns what follows the part at the beginning of a text.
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

// cutThrough returns what follows the part's first place in a text.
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

// ends reports whether the part is the end of a text.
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
