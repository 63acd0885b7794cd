package expression

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// stepsMax bounds the steps that counted repetitions force on a match. The backtracking matcher
// keeps a frame for each, also for one that matches no character.
const stepsMax = 1 << 16

// These match the beginning of the rest of an expression.
var (
	quantifier = regexp.MustCompile(`^(?:[*+?]|\{(\d+)(?:,\d*)?\})`)
	flagGroup  = regexp.MustCompile(`^\(\?([imsx]*)(?:-([imsx]*))?([:)])`)
	namedGroup = regexp.MustCompile(`^\(\?(?:P?<([A-Za-z_]\w*)>|'([A-Za-z_]\w*)')`)
	otherGroup = regexp.MustCompile(`^\(\?(?:[=!>]|<[=!]|\(\d+\))`)
	reference  = regexp.MustCompile(`^(?:\\k<(\w+)>|\\k'(\w+)'|\\[kg]\{(\w+)\}|\\g(\d+)|\(\?P=(\w+)\))`)
	posixClass = regexp.MustCompile(`^\[:\^?(?:alnum|alpha|ascii|blank|cntrl|digit|graph|lower|print|punct|space|upper|word|xdigit):\]`)
	// sameEscape matches the escapes that mean the same to both matchers as to PCRE.
	sameEscape = regexp.MustCompile(`^\\(?:[dDsSwWaefnrt]|\d+|c[A-Za-z]|x\{[[:xdigit:]]+\}|x[[:xdigit:]]{2}|[pP]\{\w+\}|[pP][A-Z])`)
)

// spaces holds the ranges of PCRE's classes of horizontal and vertical space, and of their
// opposites.
var spaces = map[byte]string{
	'h': `\t\x20\xa0`, 'H': `\x00-\x08\n-\x1f\x21-\x9f\xa1-\x{10ffff}`,
	'v': `\n-\r\x85`, 'V': `\x00-\t\x0e-\x84\x86-\x{10ffff}`,
}

// translation rewrites an expression of PCRE in the syntax that both matchers know. The
// backtracking matcher follows .NET, and would treat an unknown escape as a letter.
type translation struct {
	rest        string
	out         []byte
	isRewritten bool // the backtracking matcher would refuse or misread the original

	group    // the innermost open group
	outer    []group
	captures []string // the name of each capturing group, or ""

	atom      int // where the last atom begins in out; -1 if a quantifier cannot follow
	atomSteps int
}

type group struct {
	start    int // offset in out
	steps    int
	extended bool // the x flag is set, so spaces and comments are ignored
}

func translate(text string) (translated string, isRewritten bool, err error) {
	t := &translation{rest: text, atom: -1}
	for t.rest != "" {
		if err := t.next(); err != nil {
			return "", false, err
		}
		if t.steps > stepsMax {
			return "", false, ErrTooLarge
		}
	}
	if len(t.outer) > 0 {
		return "", false, errors.New("a ) is missing")
	}
	return string(t.out), t.isRewritten, nil
}

// take consumes a match and returns it with its groups, or nil.
func (t *translation) take(re *regexp.Regexp) []string {
	m := re.FindStringSubmatch(t.rest)
	if m != nil {
		t.rest = t.rest[len(m[0]):]
	}
	return m
}

func (t *translation) skip(prefix string) (found bool) {
	t.rest, found = strings.CutPrefix(t.rest, prefix)
	return found
}

func (t *translation) takeRune() rune {
	r, size := utf8.DecodeRuneInString(t.rest)
	t.rest = t.rest[size:]
	return r
}

func (t *translation) addAtom(text string) {
	t.atom, t.atomSteps = len(t.out), 1
	t.out = append(t.out, text...)
	t.steps++
}

func (t *translation) unserved() error {
	return errtype.Unsupported(fmt.Errorf("%.8q is not supported", t.rest))
}

// literal writes a character so that it means itself, inside a class and outside.
func literal(r rune) string {
	if r >= utf8.RuneSelf || r >= '0' && r <= '9' || r|0x20 >= 'a' && r|0x20 <= 'z' {
		return string(r)
	}
	return fmt.Sprintf(`\x%02x`, r)
}

func (t *translation) next() error {
	if m := t.take(quantifier); m != nil {
		return t.repeat(m[0], m[1])
	}
	if m := t.take(reference); m != nil {
		return t.refer(m[0], strings.Join(m[1:], ""))
	}
	switch c := t.rest[0]; {
	case t.extended && strings.IndexByte(" \t\n\v\f\r", c) >= 0:
		t.rest = t.rest[1:]
	case t.extended && c == '#':
		_, t.rest, _ = strings.Cut(t.rest, "\n")
	case t.skip("(?#"):
		var isClosed bool
		if _, t.rest, isClosed = strings.Cut(t.rest, ")"); !isClosed {
			return errors.New("a ) is missing")
		}
	case c == '(':
		return t.open()
	case t.skip(")"):
		return t.close()
	case t.skip("|"):
		t.out, t.atom = append(t.out, '|'), -1
	case t.skip("["):
		return t.class()
	case c == '\\':
		return t.escape()
	case c == '.' || c == '^' || c == '$':
		t.addAtom(string(t.takeRune()))
	default:
		t.addAtom(literal(t.takeRune()))
	}
	return nil
}

func (t *translation) repeat(text, least string) error {
	if t.atom < 0 {
		return fmt.Errorf("%.20q has nothing to repeat", text)
	}
	if least != "" {
		n, err := strconv.Atoi(least)
		if err != nil || n > stepsMax {
			return ErrTooLarge
		}
		t.steps += max(n-1, 0) * t.atomSteps
	}
	t.out = append(t.out, text...)
	if t.skip("+") { // a possessive quantifier is an atomic group
		t.out, t.isRewritten = append(slices.Insert(t.out, t.atom, []byte("(?>")...), ')'), true
	} else if t.skip("?") {
		t.out = append(t.out, '?')
	}
	t.atom = -1
	return nil
}

// refer writes a back reference by number. The groups lose their names, because .NET numbers named
// groups after all others.
func (t *translation) refer(text, name string) error {
	number, err := strconv.Atoi(name)
	if err != nil {
		number = slices.Index(t.captures, name) + 1
	}
	if number == 0 {
		return fmt.Errorf("%.40q does not refer to an earlier group", text)
	}
	t.isRewritten = true
	t.addAtom(fmt.Sprintf(`\k<%d>`, number))
	return nil
}

func (t *translation) open() error {
	inner, text := group{start: len(t.out), extended: t.extended}, "("
	t.atom = -1
	if m := t.take(flagGroup); m != nil {
		inner.extended = (t.extended || strings.Contains(m[1], "x")) && !strings.Contains(m[2], "x")
		flags := strings.TrimSuffix(strings.ReplaceAll(m[1]+"-"+m[2], "x", ""), "-")
		text = "(?" + flags + m[3]
		if m[3] == ")" {
			t.extended = inner.extended
			if flags != "" {
				t.out = append(t.out, text...)
			}
			return nil
		}
	} else if m := t.take(namedGroup); m != nil {
		t.captures, t.isRewritten = append(t.captures, m[1]+m[2]), true
	} else if m := t.take(otherGroup); m != nil {
		text = m[0]
	} else if strings.HasPrefix(t.rest, "(?") || strings.HasPrefix(t.rest, "(*") {
		return t.unserved()
	} else {
		t.rest, t.captures = t.rest[1:], append(t.captures, "")
	}
	t.outer, t.group, t.out = append(t.outer, t.group), inner, append(t.out, text...)
	return nil
}

func (t *translation) close() error {
	last := len(t.outer) - 1
	if last < 0 {
		return errors.New("a ( is missing")
	}
	t.atom, t.atomSteps = t.start, t.steps+1
	t.group, t.outer, t.out = t.outer[last], t.outer[:last], append(t.out, ')')
	t.steps += t.atomSteps
	return nil
}

// quoted consumes \Q...\E or a stray \E, and returns the text between them.
func (t *translation) quoted() (text string, found bool) {
	if found = t.skip(`\Q`); found {
		text, t.rest, _ = strings.Cut(t.rest, `\E`)
	}
	found = found || t.skip(`\E`)
	t.isRewritten = t.isRewritten || found
	return text, found
}

// escape translates an escape outside a class.
func (t *translation) escape() error {
	if text, found := t.quoted(); found {
		for _, r := range text {
			t.addAtom(literal(r))
		}
		return nil
	}
	switch {
	case len(t.rest) > 1 && strings.IndexByte("AbBGzZ", t.rest[1]) >= 0:
		t.addAtom(t.rest[:2])
		t.rest = t.rest[2:]
	case t.skip(`\K`): // it moves only the beginning of the match
		t.atom, t.isRewritten = -1, true
	case t.skip(`\N`):
		t.addAtom(`[^\n]`)
		t.isRewritten = true
	case t.skip(`\R`):
		t.addAtom(`(?>\r\n|[` + spaces['v'] + `])`)
		t.isRewritten = true
	default:
		text, isRanges, err := t.characters()
		if isRanges {
			text = "[" + text + "]"
		}
		t.addAtom(text)
		return err
	}
	return nil
}

// characters translates an escape that stands for a character or a class.
func (t *translation) characters() (text string, isRanges bool, err error) {
	if m := t.take(sameEscape); m != nil {
		return m[0], false, nil
	}
	if len(t.rest) < 2 {
		return "", false, errors.New(`the expression ends with \`)
	}
	c := t.rest[1]
	if ranges := spaces[c]; ranges != "" {
		t.rest, t.isRewritten = t.rest[2:], true
		return ranges, true, nil
	}
	if c|0x20 >= 'a' && c|0x20 <= 'z' {
		return "", false, t.unserved()
	}
	t.rest, t.isRewritten = t.rest[1:], t.isRewritten || c == '<' || c == '\'' // .NET's references
	return literal(t.takeRune()), false, nil
}

// class translates a class whose [ has been consumed.
func (t *translation) class() error {
	out := []byte("[")
	if t.skip("^") {
		out = append(out, '^')
	}
	for empty := len(out); len(out) == empty || !t.skip("]"); {
		if t.rest == "" {
			return errors.New("a ] is missing")
		}
		if text, found := t.quoted(); found {
			for _, r := range text {
				out = append(out, literal(r)...)
			}
		} else if m := t.take(posixClass); m != nil {
			out = append(out, m[0]...)
		} else if strings.HasPrefix(t.rest, "[:") {
			return t.unserved()
		} else if t.skip(`\b`) {
			out = append(out, `\x08`...)
		} else if t.rest[0] == '\\' {
			text, _, err := t.characters()
			if err != nil {
				return err
			}
			out = append(out, text...)
		} else if t.skip("-") {
			out = append(out, '-')
		} else {
			out = append(out, literal(t.takeRune())...)
		}
	}
	t.addAtom(string(out) + "]")
	return nil
}
