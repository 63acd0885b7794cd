package expression

import (
	"errors"
	"regexp"
	"time"

	"github.com/dlclark/regexp2"
	"github.com/dlclark/regexp2/syntax"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// matchTimeout bounds a match that backtracks. A match that takes longer fails.
const matchTimeout = 50 * time.Millisecond

// Matcher reports whether an expression matches a name. An error means that the match could not be
// decided.
type Matcher = func(name string) (bool, error)

// PCRE compiles an unanchored expression as RabbitMQ reads it. It refuses an expression that it
// would interpret differently. isRewritten reports that the expression has syntax which only
// translate knows.
func PCRE(text string) (m Matcher, isRewritten bool, err error) {
	re, err := Linear(text)
	if err == nil || errors.Is(err, ErrTooLarge) {
		return linear(re), false, err
	}
	translated, isRewritten, err := translate(text)
	if err != nil {
		return nil, false, err
	}
	if re, err = Linear(translated); err == nil || errors.Is(err, ErrTooLarge) {
		return linear(re), isRewritten, err
	}
	m, err = backtracking(translated)
	return m, isRewritten, err
}

// Stored is PCRE for an expression that an earlier release may have accepted. If PCRE refuses the
// expression, the backtracking matcher gets it as it is; that matcher does not expand repetitions.
func Stored(text string) (Matcher, error) {
	m, _, err := PCRE(text)
	if err == nil {
		return m, nil
	}
	if translated, _, failure := translate(text); failure == nil {
		if m, failure := backtracking(translated); failure == nil {
			return m, nil
		}
	}
	if m, failure := backtracking(text); failure == nil {
		return m, nil
	}
	if re, failure := regexp.Compile(text); failure == nil {
		return linear(re), nil
	}
	return nil, err
}

func linear(re *regexp.Regexp) Matcher {
	if re == nil {
		return nil
	}
	return func(name string) (bool, error) { return re.MatchString(name), nil }
}

func backtracking(text string) (Matcher, error) {
	re, err := regexp2.Compile(text, regexp2.RE2)
	if wrong, is := errors.AsType[*syntax.Error](err); is && wrong.Code == syntax.ErrUnknownSlashP {
		return nil, errtype.Unsupported(err) // PCRE has more Unicode properties
	} else if err != nil {
		return nil, err
	}
	re.MatchTimeout = matchTimeout
	return re.MatchString, nil
}
