// Package expression compiles client-supplied regular expressions, and limits their compiled size.
//
// linear.go handles RE2 syntax, which matches in linear time. pcre.go handles RabbitMQ's
// expressions, which may need a backtracking matcher, and translate.go converts them to that
// matcher's syntax. bounded.go handles expressions that are evaluated for every message.
package expression

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
)

const (
	textMax = 33 << 10 // bytes: the longest expression that any caller allows, plus its anchors

	// An expression compiles to two instructions a byte at most, unless it has counted repetitions.
	// Those may add repeatedMax instructions, of about 100 bytes each while a name is matched.
	repeatedMax = 4096
	// unicodeClassesMax bounds classes such as \pL, each of which the parser expands to some 5 KiB.
	unicodeClassesMax = 64
	// foldedRangesMax bounds wide ranges of characters in an expression that ignores case. The parser
	// folds each character of a range, which takes up to 5 ms for one range.
	foldedRangesMax = 16
	// onePassMax bounds the copies of character ranges that package regexp makes for its fastest
	// matcher, which copies them for each instruction.
	onePassMax = 8 << 10
)

// ErrTooLarge refuses an expression whose compiled form would take too much memory.
var ErrTooLarge = errtype.Unsupported(errors.New("the expression is too large once it is compiled; use + or * in place of large counts"))

// Linear compiles an unanchored expression in the syntax of RE2.
func Linear(text string) (*regexp.Regexp, error) {
	if len(text) > textMax || hasManyClasses(text) || hasManyFoldedRanges(text) {
		return nil, ErrTooLarge
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if wrong, is := errors.AsType[*syntax.Error](err); is && wrong.Code == syntax.ErrLarge {
		return nil, ErrTooLarge
	} else if err != nil {
		return nil, err
	}
	instructions, runes := measure(tree)
	if instructions > 2*len(text)+repeatedMax {
		return nil, ErrTooLarge
	}
	if instructions*runes > onePassMax {
		text = "()" + text // the one-pass matcher is used only for a program that begins with an anchor
	}
	return regexp.Compile(text)
}

// Whole is Linear for an expression that must match the whole of a name.
func Whole(text string) (*regexp.Regexp, error) {
	if _, err := Linear(text); err != nil { // also compile it without the wrapper, or "a)(b" would pass
		return nil, err
	}
	return Linear("^(?:" + text + ")$")
}

func hasManyClasses(text string) bool {
	return strings.Count(text, `\p`)+strings.Count(text, `\P`) > unicodeClassesMax
}

var (
	foldingFlag = regexp.MustCompile(`\(\?[msU]*i`)
	// wideRange finds the end of a range that may reach beyond the two-byte UTF-8 characters.
	wideRange = regexp.MustCompile(`-(?:\\x\{|[^\x00-\x{7ff}])`)
)

func hasManyFoldedRanges(text string) bool {
	return foldingFlag.MatchString(text) && len(wideRange.FindAllStringIndex(text, foldedRangesMax+1)) > foldedRangesMax
}

// measure returns about how many instructions an expression compiles to, and how many runes its
// characters and classes have. The parser has bounded both, so they cannot overflow.
func measure(re *syntax.Regexp) (instructions, runes int) {
	runes = len(re.Rune)
	for _, sub := range re.Sub {
		i, r := measure(sub)
		instructions, runes = instructions+i, runes+r
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune), runes
	case syntax.OpConcat:
		return instructions, runes
	case syntax.OpAlternate:
		return instructions + len(re.Sub) - 1, runes
	case syntax.OpCapture:
		return instructions + 2, runes
	case syntax.OpRepeat:
		return max(re.Min, re.Max, 1)*instructions + max(re.Max-re.Min, 1), runes
	}
	return instructions + 1, runes
}
